"""The tool builder caches binaries and reports failures, tested with fake go and apt-get commands."""

from __future__ import annotations

import dataclasses
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from controller.api.gates import RELEASES
from tests.support.cluster.install_kubernetes import find_server, install_kubernetes, list_releases
from tests.support.cluster.programs import pinned_tools

PROJECT = Path(__file__).parents[3]

# A fake `go` that reports a version and records its build arguments.
GO = """#!/bin/sh
if [ "$1" = env ]; then echo {version}; exit 0; fi
echo "$CGO_ENABLED $GOFLAGS $GOTOOLCHAIN $PWD $*" >> "$LAB_BIN/calls"
for argument in "$@"; do
    case "$argument" in -o=*) output="${{argument#-o=}}";; esac
done
printf '#!/bin/sh\\necho made\\n' > "$output"
chmod +x "$output"
{end}
"""


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    """Return the directory to use as LAB_BIN."""
    return tmp_path / "bin"


def write_program(path: Path, content: str) -> None:
    path.parent.mkdir(exist_ok=True)
    path.write_text(content)
    path.chmod(0o755)


def run(directory: Path, *arguments: str, path: str = "/nowhere") -> subprocess.CompletedProcess[str]:
    """Run the builder with the given LAB_BIN and PATH."""
    return subprocess.run(  # noqa: S603  # the builder itself
        [sys.executable, "-m", "tests.support.cluster.build", *arguments],
        cwd=PROJECT,
        env={**os.environ, "LAB_BIN": str(directory), "PATH": path},
        capture_output=True,
        text=True,
        check=False,
        timeout=60,
    )


def write_go(tmp_path: Path, version: str = "go1.99.0", end: str = "") -> str:
    write_program(tmp_path / "go" / "go", GO.format(version=version, end=end))
    return f"{tmp_path / 'go'}:/usr/bin:/bin"


def test_missing_or_old_go_is_reported(directory: Path, tmp_path: Path) -> None:
    for path in ("/nowhere", write_go(tmp_path, "go1.25.9")):
        result = run(directory, "kube-apiserver", path=path)
        assert result.returncode == 1
        assert "or newer" in result.stderr


def test_failed_build_shows_output_and_leaves_no_binary(directory: Path, tmp_path: Path) -> None:
    failed = run(directory, "kube-apiserver", path=write_go(tmp_path, end="echo 'missing go.sum entry' >&2; exit 3"))
    assert failed.returncode == 1
    assert "ended with status 3:\n  missing go.sum entry\n" in failed.stderr
    assert "Traceback" not in failed.stderr
    assert not (directory / "kube-apiserver").exists()
    assert not (directory / ".kube-apiserver.unfinished").exists()


def test_binary_is_cached_until_pins_change(directory: Path, tmp_path: Path) -> None:
    path = write_go(tmp_path)
    built = run(directory, "kube-apiserver", path=path)
    assert built.returncode == 0, built.stderr
    calls = directory / "calls"
    (call,) = calls.read_text().splitlines()
    tool = pinned_tools()["kube-apiserver"]
    assert call.startswith(f"0 -mod=readonly local {tool.directory} build ")
    assert call.endswith(" k8s.io/kubernetes/cmd/kube-apiserver")
    assert "-trimpath" in call
    assert f"-X=k8s.io/component-base/version.gitVersion={tool.version}" in call

    assert run(directory, "kube-apiserver", path=path).returncode == 0
    assert len(calls.read_text().splitlines()) == 1

    stamp = directory / ".kube-apiserver.stamp"
    stamp.write_text(stamp.read_text().replace(tool.digest(), "0" * 64))
    rebuilt = run(directory, "kube-apiserver", path=path)
    assert "out of date" in rebuilt.stdout
    assert len(calls.read_text().splitlines()) == 2
    assert run(directory, "kube-apiserver", "--list").stdout.endswith(": ready\n")


def test_digest_covers_local_sources(tmp_path: Path) -> None:
    tool = pinned_tools()["hpa-reference"]
    assert tool.version == pinned_tools()["kube-controller-manager"].version
    copied = shutil.copytree(tool.directory, tmp_path / "tools" / tool.name)
    (copied / "world.go").write_text("package reference\n")
    assert dataclasses.replace(tool, directory=copied).digest() != tool.digest()


@pytest.mark.parametrize(("suffix", "is_usable"), [("", True), ("0", False), ("-rc.0", False)])
def test_user_supplied_binary_must_report_pinned_version(directory: Path, suffix: str, *, is_usable: bool) -> None:
    write_program(directory / "kwok", f"#!/bin/sh\necho 'kwok {pinned_tools()['kwok'].version}{suffix}'\n")
    assert run(directory, "kwok", "--list").stdout.endswith(": ready\n") is is_usable


# Fake apt-get and dpkg-deb. `split_off` lists binaries that have their own package.
APT = """#!/bin/sh
case "$*" in
"indextargets "*) printf '%s\\n' http://mirror.example/debian-security/ http://mirror.example/debian/; exit 0;;
*" update") {update}; touch "$LAB_BIN/updated"; [ ! -e sources.list ] || cp sources.list "$LAB_BIN"; exit 0;;
"download "*) {download};;
*) exit 9;;
esac
for name; do :; done
echo fetched > "${{name}}_3.5.3_amd64.deb"
echo "$PWD" >> "$LAB_BIN/calls"
"""
DPKG = """#!/bin/sh
case "$1" in
--field) echo 3.5.3+ds1-6;;
--extract)
  case "$2" in *prometheus_* | *mmdebstrap_*) names="{programs}";; *) names="{split_off}";; esac
  mkdir -p "$3/usr/bin"; cd "$3/usr/bin"
  for name in $names; do printf '#!/bin/sh\\necho version 3.5.3\\n' > $name; chmod +x $name; done;;
*) exit 9;;
esac
"""


def write_apt(
    tmp_path: Path,
    download: str = ":",
    update: str = ":",
    programs: str = "prometheus promtool mmdebstrap",
    split_off: str = "",
) -> str:
    write_program(tmp_path / "apt" / "apt-get", APT.format(download=download, update=update))
    write_program(tmp_path / "apt" / "dpkg-deb", DPKG.format(programs=programs, split_off=split_off))
    return f"{tmp_path / 'apt'}:/usr/bin:/bin"


def test_debian_package_is_downloaded_once(directory: Path, tmp_path: Path) -> None:
    path = write_apt(tmp_path)
    fetched = run(directory, "prometheus", path=path)
    assert fetched.returncode == 0, fetched.stderr
    line = f"prometheus 3.5.3+ds1-6: {directory / 'prometheus'}, {directory / 'promtool'}\n"
    assert fetched.stdout == line
    assert run(directory, "prometheus", path=path).stdout == line
    (scratch,) = (directory / "calls").read_text().splitlines()
    assert not Path(scratch).exists()
    assert run(directory, "prometheus", "--list").stdout.endswith(": ready, 3.5.3+ds1-6\n")

    (directory / "promtool").unlink()
    assert run(directory, "prometheus", "--list").stdout.endswith(": missing\n")


def test_promtool_is_downloaded_from_separate_package(directory: Path, tmp_path: Path) -> None:
    fetched = run(directory, "prometheus", path=write_apt(tmp_path, programs="prometheus", split_off="promtool"))
    assert fetched.returncode == 0, fetched.stderr
    assert fetched.stdout == f"prometheus 3.5.3+ds1-6: {directory / 'prometheus'}, {directory / 'promtool'}\n"


NO_PACKAGES = "echo 'E: No packages found' >&2; exit 100"


@pytest.mark.parametrize(
    ("download", "update", "programs", "message"),
    [
        (NO_PACKAGES, ":", "prometheus", "--quiet prometheus` ended with status 100:\n  E: No packages found"),
        (NO_PACKAGES, NO_PACKAGES, "prometheus", "no apt source has Debian unstable; set DEBIAN_MIRROR"),
        (":", ":", "prometheus", "prometheus 3.5.3+ds1-6 has no /usr/bin/promtool"),
    ],
)
def test_failed_download_is_reported(
    directory: Path, tmp_path: Path, download: str, update: str, programs: str, message: str
) -> None:
    failed = run(directory, "prometheus", path=write_apt(tmp_path, download, update, programs))
    assert failed.returncode == 1
    assert message in failed.stderr
    assert "Traceback" not in failed.stderr
    assert not (directory / ".prometheus.debian").exists()


def test_download_retries_with_private_index(directory: Path, tmp_path: Path) -> None:
    path = write_apt(tmp_path, download=f'[ -e "$LAB_BIN/updated" ] || {{ {NO_PACKAGES}; }}')
    fetched = run(directory, "mmdebstrap", path=path)
    assert fetched.returncode == 0, fetched.stderr
    assert (directory / "updated").exists()
    assert (directory / ".mmdebstrap.debian").exists()


def test_prometheus_2_is_replaced_from_signed_suite_of_own_mirror(directory: Path, tmp_path: Path) -> None:
    for name in ("prometheus", "promtool"):
        write_program(directory / name, "#!/bin/sh\necho 'prometheus, version 2.42.0'\n")
    assert ": not version 3 " in run(directory, "prometheus", "--list").stdout

    assert run(directory, "prometheus", path=write_apt(tmp_path)).returncode == 0
    assert ": ready, " in run(directory, "prometheus", "--list").stdout
    sources = (directory / "sources.list").read_text()
    assert sources.startswith("deb [signed-by=")
    assert sources.endswith(" http://mirror.example/debian/ unstable main\n")


def test_every_supported_release_can_be_installed() -> None:
    assert list_releases() == list(RELEASES)


def test_release_without_package_is_built_from_its_module(
    directory: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("LAB_BIN", str(directory))
    monkeypatch.setenv("PATH", write_go(tmp_path))
    install_kubernetes("1.36")
    calls = (directory / "calls").read_text().splitlines()
    for name, call in zip(("kube-apiserver", "kube-controller-manager"), calls, strict=True):
        assert "/releases/1.36 build " in call
        assert "gitVersion=v1.36." in call
        assert call.endswith(f" k8s.io/kubernetes/cmd/{name}")
        assert find_server(name, "1.36").parent.name.startswith("kubernetes-1.36.")
