name: Scheduled

on:
  schedule:
    - cron: "17 2 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  e2e-long:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          check-latest: true
          cache: false
      - name: Install micromamba, which provides Helm, kubeadm, actionlint and older Kubernetes releases
        uses: mamba-org/setup-micromamba@v2
      - uses: actions/cache@v4
        with:
          path: ~/.cache/hpa-controller
          key: e2e-tools-${{ hashFiles('tests/support/cluster/tools/**', 'tests/support/cluster/install_*.py') }}
      - run: sudo apt-get update && sudo apt-get install --yes debian-archive-keyring
      - run: make --keep-going e2e-long
        env:
          DEBIAN_MIRROR: ${{ vars.DEBIAN_MIRROR }}

  newest-client:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - run: make test NEW_EXAMPLES=1
      - run: make test-newest-client
