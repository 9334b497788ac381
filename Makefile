# Run `make` for help. Each target installs its own dependencies.
SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help
# Many container images set this. The tests start hundreds of processes, and each would compile the sources again.
unexport PYTHONDONTWRITEBYTECODE

# The first installed Python for which every dependency has a wheel. Override it with PYTHON=.
PYTHONS := 3.15 3.14 3.13 3.12 3.11
IS_SUPPORTED := -c 'import sys; sys.exit("%d.%d" % sys.version_info[:2] not in "$(PYTHONS)".split() or "t" in sys.abiflags)'
ifndef PYTHON
PYTHON := $(shell for name in python3 $(PYTHONS:%=python%); do $$name $(IS_SUPPORTED) 2>/dev/null && echo $$name && exit; done; echo python3)
endif
VENV ?= .venv
ifneq ($(words $(VENV)),1)
$(error invalid VENV "$(VENV)": expected a directory name without spaces)
endif
PREFIX ?= $(HOME)/.local
BIN := $(VENV)/bin
PIP := $(BIN)/python -m pip --quiet --disable-pip-version-check
# The lock files are complete. An older pip would resolve a dependency with extras to its newest version, and then fail.
LOCKED := --require-hashes --no-deps
CHECK_PYTHON = $(PYTHON) $(IS_SUPPORTED) 2>/dev/null || { echo "$(PYTHON) is missing or unsupported: install Python $(lastword $(PYTHONS)) to $(firstword $(PYTHONS)) (not free-threaded), or select one with make PYTHON=PATH" >&2; exit 1; }; \
	$(PYTHON) -c 'import ensurepip' 2>/dev/null || { echo "$(PYTHON) cannot create a virtual environment: install its venv package, as with apt install python3-venv" >&2; exit 1; }
# Print the version and location of a Python. A virtual environment prints those of the Python that created it.
IDENTIFY := -c 'import os, sys; print(sys.version_info[:2], os.path.realpath(sys.base_prefix))' 2>/dev/null

# A target is listed if its rule ends in `## Group: description`.
.PHONY: help
help:
	@for group in Start Demo Tests Benchmarks Maintenance; do \
		printf '\n%s\n' $$group; \
		awk -F ":.*## $$group: " '/^[a-z]/ && NF == 2 { printf "  make %-20s %s\n", $$1, $$2 }' $(MAKEFILE_LIST); \
	done

# --- environments --------------------------------------------------------------------------------

# Start again if the environment's Python is gone, or is not the one that PYTHON= names.
VENV_PYTHON := $(shell $(BIN)/python $(IDENTIFY))
ifneq ($(VENV_PYTHON),$(if $(filter file,$(origin PYTHON)),$(or $(VENV_PYTHON),none),$(shell $(PYTHON) $(IDENTIFY))))
.PHONY: $(VENV)/.runtime
IS_STALE := yes
endif

# Without the stamp, the last installation failed. --clear deletes a directory's content, so require pyvenv.cfg.
$(VENV)/.runtime: requirements/build.txt requirements/runtime.txt requirements/plugin.txt pyproject.toml
	@$(CHECK_PYTHON)
	$(if $(or $(IS_STALE),$(if $(wildcard $@),,failed)),$(PYTHON) -m venv $(if $(wildcard $(VENV)/pyvenv.cfg),--clear) $(VENV))
	$(PIP) install $(LOCKED) --requirement requirements/build.txt --requirement requirements/runtime.txt --requirement requirements/plugin.txt
	$(PIP) install --no-build-isolation --no-deps --editable .
	@touch $@

$(VENV)/.lab: $(VENV)/.runtime requirements/lab.txt
	$(PIP) install $(LOCKED) --requirement requirements/lab.txt
	@touch $@

$(VENV)/.development: $(VENV)/.lab requirements/development.txt
	$(PIP) install $(LOCKED) --requirement requirements/development.txt
	@touch $@

# The shell must not split the directory's name, because --clear would empty the first part. zsh leaves ~ to make.
install: export INSTALL_DIR = $(if $(filter ~ ~/%,$(firstword $(PREFIX))),$(HOME)$(patsubst ~%,%,$(PREFIX)),$(PREFIX))

.PHONY: install
install: ## Start: Install hpa-controller and kubectl-hpa under PREFIX (default ~/.local)
	@$(CHECK_PYTHON)
	$(PYTHON) -m venv --clear "$$INSTALL_DIR/lib/hpa-controller"
	"$$INSTALL_DIR/lib/hpa-controller/bin/python" -m pip --quiet --disable-pip-version-check install $(LOCKED) --requirement requirements/build.txt --requirement requirements/runtime.txt --requirement requirements/plugin.txt
	"$$INSTALL_DIR/lib/hpa-controller/bin/python" -m pip --quiet --disable-pip-version-check install --no-build-isolation --no-deps .
	mkdir -p "$$INSTALL_DIR/bin"
	ln -sf $(addprefix ../lib/hpa-controller/bin/,hpa-controller kubectl-hpa kubectl_complete-hpa) "$$INSTALL_DIR/bin/"
	@"$$INSTALL_DIR/bin/hpa-controller" version

# --- demo ----------------------------------------------------------------------------------------

# docs/getting-started/quickstart.md describes the variables. These two count only on the command line, because a variable
# that was exported for another project must not select a cluster to delete or skip the confirmation.
KIND_CLUSTER :=
YES :=
RUN_DEMO = $(PYTHON) examples/demo/demo.py $@ --program='$(BIN)/kubectl-hpa' --context='$(CONTEXT)' \
	--image='$(IMAGE)' --prometheus-image='$(PROMETHEUS_IMAGE)' --kind-cluster='$(KIND_CLUSTER)' \
	--node-image='$(NODE_IMAGE)' $(if $(filter 1,$(YES)),--yes) $(DEMO)

.PHONY: kind kind-check kind-delete demo demo-delete
kind: kind-check $(VENV)/.runtime ## Start: Create a kind cluster and watch a real scale-up (needs Docker, kind, kubectl and Helm)
	@$(RUN_DEMO)

kind-check:
	@$(CHECK_PYTHON)
	@$(RUN_DEMO)

kind-delete: ## Demo: Delete that kind cluster
	@$(RUN_DEMO)

demo: $(VENV)/.runtime ## Demo: Run the demo in an existing cluster, after confirming its context (image in IMAGE)
	@$(RUN_DEMO)

demo-delete: ## Demo: Remove the demo from that cluster
	@$(RUN_DEMO)

# --- development ---------------------------------------------------------------------------------

.PHONY: run
run: $(VENV)/.lab ## Start: Run the controller against a local simulated cluster (flags in LAB)
	@$(BIN)/python -m lab $(LAB)

.PHONY: test
test: $(VENV)/.development ## Start: Run the tests that need no cluster (select some with TESTS; COVERAGE=1 adds the branch coverage)
	$(BIN)/python -m pytest $(if $(filter-out 0,$(COVERAGE)),--cov=controller --cov=kubectl_hpa) $(or $(TESTS),--numprocesses=auto --dist=loadscope)

.PHONY: coverage-check
coverage-check: $(VENV)/.development ## Tests: Check the branch coverage of the controller and of the plug-in, after make test COVERAGE=1
	$(BIN)/python -m coverage report --format=total --fail-under=91 --include='controller/*'
	$(BIN)/python -m coverage report --format=total --fail-under=90 --include='kubectl_hpa/*'

# controller/kube subclasses the library's generated client, so any release can break it.
.PHONY: test-newest-client
test-newest-client: $(VENV)/.development ## Tests: Test the Kubernetes client with the newest kubernetes-asyncio, without changing the environment
	rm -rf $(VENV)/newest-client
	$(PIP) install --target $(VENV)/newest-client --no-deps kubernetes-asyncio
	PYTHONPATH=$(abspath $(VENV))/newest-client $(BIN)/python -c 'import kubernetes_asyncio as k; print(k.__version__, k.__file__)'
	PYTHONPATH=$(abspath $(VENV))/newest-client $(BIN)/python -m pytest tests/unit/controller/kube tests/integration/controller/kube

.PHONY: check
check: $(VENV)/.development ## Start: Check formatting, lint, plain code, types and the import contracts
	$(BIN)/ruff format --check .
	$(BIN)/ruff check .
	$(BIN)/python -m tests.repo.plain_code controller kubectl_hpa lab tests
	$(BIN)/mypy
	$(BIN)/lint-imports

# Each worker has its own control plane and takes whole files, slowest first.
E2E_WORKERS ?= 4
E2E_PARALLEL = --numprocesses=$(E2E_WORKERS) --dist=loadfile --no-loadscope-reorder
E2E_PATHS := tests/e2e tests/conformance --ignore=tests/e2e/image --ignore=tests/e2e/keda --ignore=tests/e2e/long

# KUBERNETES selects the control plane's minor release. The default is the newest one that needs no build.
export KUBERNETES
NEWEST_KUBERNETES := 1.37

.PHONY: e2e
e2e: $(VENV)/.development e2e-tools chromium ## Start: Run the tests with a real control plane, Helm, Prometheus and Chromium (downloads them)
	$(BIN)/python -m pytest $(or $(TESTS),$(E2E_PARALLEL) $(E2E_PATHS) --without=slow --without=needs_go)

.PHONY: conformance
conformance: $(VENV)/.development go-tools chromium ## Tests: Run the end-to-end tests on the newest Kubernetes, and compare with upstream's code (needs Go)
	$(BIN)/python -m pytest $(or $(TESTS),$(E2E_PARALLEL) $(E2E_PATHS) --without=slow)

.PHONY: image-check
image-check: $(VENV)/.development e2e-tools ## Tests: Test the Dockerfile without a container engine (needs root or subordinate IDs)
	$(BIN)/python -m pytest tests/e2e/image

# Separate targets, so that each can run alone, and `make -k` runs the rest after a failure.
E2E_LONG_PARTS := e2e-faults e2e-soak e2e-isolation e2e-keda e2e-layouts e2e-outages e2e-slow
.PHONY: e2e-long $(E2E_LONG_PARTS)
e2e-long: $(E2E_LONG_PARTS) ## Tests: Run the fault injection, outage, soak, isolation and KEDA tests (about three hours; needs Go)

$(E2E_LONG_PARTS): $(VENV)/.development go-tools chromium
conformance bench-cluster $(E2E_LONG_PARTS): KUBERNETES := $(or $(KUBERNETES),$(NEWEST_KUBERNETES))

e2e-faults:
	$(BIN)/python -m tests.e2e.chaos.faults $(E2E_LONG)

e2e-soak:
	$(BIN)/python -m tests.e2e.chaos.soak $(SOAK)

e2e-isolation:
	$(BIN)/python -m tests.e2e.isolation $(ISOLATION)

e2e-keda:
	$(BIN)/python -m tests.support.cluster.build keda-operator keda-metrics-apiserver
	$(BIN)/python -m pytest tests/e2e/keda

e2e-layouts:
	ALL_SETUPS=1 $(BIN)/python -m pytest tests/e2e/prometheus/test_events.py tests/e2e/long

e2e-outages: kine
	$(BIN)/python -m pytest --numprocesses=$(E2E_WORKERS) tests/e2e/outages

e2e-slow:
	$(BIN)/python -m pytest $(E2E_PARALLEL) $(E2E_PATHS) --ignore=tests/e2e/outages -m slow

.PHONY: side-by-side
side-by-side: $(VENV)/.development e2e-tools ## Tests: Compare scenarios with the built-in controller (needs Go; KUBERNETES=1.29 to 1.38 selects a release)
ifdef KUBERNETES
	$(BIN)/python -m pytest --capture=no tests/conformance/side_by_side/test_releases.py --kubernetes=$(KUBERNETES) $(SIDE_BY_SIDE)
else
	$(MAKE) conformance TESTS='tests/conformance/side_by_side --side-by-side-report=tests/conformance/side_by_side/README.md'
endif

.PHONY: reference
reference: $(VENV)/.development ## Tests: Run randomized differential tests against upstream's code (needs Go; KUBERNETES=1.38 needs Go 1.27)
	$(PYTHON) -m tests.support.cluster.build hpa-reference$(if $(filter 1.38,$(KUBERNETES)),-next)
	$(BIN)/python -m tests.conformance.reference $(if $(KUBERNETES),--kubernetes=$(KUBERNETES)) $(REFERENCE)

.PHONY: e2e-tools
e2e-tools: ## Tests: Download and cache the programs for the end-to-end tests (needs micromamba and apt)
	@$(PYTHON) -m tests.support.cluster.install_tools

.PHONY: go-tools
go-tools: e2e-tools
	$(PYTHON) -m tests.support.cluster.build

.PHONY: kine
kine:
	$(PYTHON) -m tests.support.cluster.build kine

.PHONY: bench-cluster
bench-cluster: $(VENV)/.development go-tools kine ## Benchmarks: Benchmark against the built-in controller on a real control plane (needs Go)
	$(BIN)/python -m tests.benchmarks.cluster $(BENCH_CLUSTER)

.PHONY: bench-commands
bench-commands: $(VENV)/.development e2e-tools ## Benchmarks: Compare the commands and the dashboard with 0.7.0, with 10,000 HPAs
	$(BIN)/python -m tests.benchmarks.cluster --suite=commands $(BENCH_CLUSTER)

.PHONY: bench-queries
bench-queries: $(VENV)/.development ## Benchmarks: Find the costliest annotated queries on Prometheus 3 (after `make e2e`)
	$(BIN)/python -m tests.benchmarks.query_language

.PHONY: bench-default-rules
bench-default-rules: $(VENV)/.development ## Benchmarks: Compare the default rules with prometheus-adapter (after `make conformance`)
	$(BIN)/python -m tests.benchmarks.default_rules

.PHONY: bench-memory
bench-memory: $(VENV)/.development ## Benchmarks: Measure the memory of the largest HPAs (after `make e2e`)
	$(BIN)/python -m tests.benchmarks.hpa_memory

.PHONY: bench-history
bench-history: $(VENV)/.development ## Benchmarks: Measure how many rescales of 3,000 HPAs the sync log keeps
	$(BIN)/python -m tests.benchmarks.micro.history

.PHONY: chromium
chromium: $(VENV)/.development
	$(BIN)/python -m tests.support.browser

.PHONY: screenshots
screenshots: chromium ## Maintenance: Update the dashboard's screenshots in docs/images
	$(BIN)/python -m tests.e2e.dashboard.screenshots

.PHONY: fuzz
fuzz: $(VENV)/.development ## Tests: Fuzz the decoders and a running controller (options in FUZZ)
	$(BIN)/python -m tests.fuzz $(FUZZ)

.PHONY: docs
docs: $(VENV)/.development ## Maintenance: Build the documentation site in site/; fails on broken links
	NO_MKDOCS_2_WARNING=1 $(BIN)/python -m mkdocs build --strict

.PHONY: generate
generate: $(VENV)/.development ## Maintenance: Regenerate the command-line, chart values and RBAC references in docs/
	$(BIN)/python -m tests.repo.docs.generate

.PHONY: format
format: $(VENV)/.development ## Start: Format the code and apply safe lint fixes
	$(BIN)/ruff format .
	$(BIN)/ruff check --fix .

.PHONY: lock
lock: $(VENV)/.development ## Maintenance: Regenerate the lock files
	$(BIN)/uv pip compile $(COMPILE) --output-file requirements/build.txt requirements/build.in
	$(BIN)/uv pip compile $(COMPILE) --output-file requirements/runtime.txt pyproject.toml
	$(BIN)/uv pip compile $(COMPILE) --output-file requirements/plugin.txt pyproject.toml --extra plugin \
		$$(sed -n 's/^\([a-z0-9-]*\)==.*/--no-emit-package=\1/p' requirements/runtime.txt)
	$(BIN)/uv pip compile $(COMPILE) --output-file requirements/lab.txt requirements/lab.in
	$(BIN)/uv pip compile $(COMPILE) --output-file requirements/development.txt requirements/development.in
COMPILE := --quiet --universal --python-version 3.11 --generate-hashes --no-emit-index-url --custom-compile-command "make lock"

.PHONY: lock-check
lock-check: $(VENV)/.development ## Maintenance: Check that the lock files have wheels for every supported Python and platform
	@for python in $(PYTHONS); do for platform in {x86_64,aarch64}-{manylinux_2_28,apple-darwin}; do \
		echo "Python $$python on $$platform"; \
		MACOSX_DEPLOYMENT_TARGET=$$([ $$python = 3.15 ] && echo 15.0 || echo 13.0) $(BIN)/uv pip install --quiet --dry-run --python $(BIN)/python --target $(VENV)/lock-check \
			--python-version $$python --python-platform $$platform --only-binary :all: --require-hashes \
			$(patsubst %,--requirement requirements/%.txt,build runtime plugin lab development); \
	done; done

.PHONY: clean
clean: ## Start: Remove the environment and caches
	rm -rf $(VENV) site .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache .coverage
