"""Compare this project with upstream Go code on random recordings, manifests and prometheus-adapter rules.

Exit with status 1 and save the inputs if any result differs.
"""

from __future__ import annotations

import argparse
import json
import random
import shutil
import sys
import tempfile
from collections import Counter
from pathlib import Path
from typing import TYPE_CHECKING

from controller.api.gates import DEFAULT_VERSION
from controller.util.flags import count
from tests.conformance.reference.manifests import generate_manifest, load_manifests
from tests.conformance.reference.program import (
    PROGRAMS,
    ReferenceFailedError,
    diff_admission,
    load_recordings,
    run_admission,
    run_controller,
    run_rules,
)
from tests.conformance.reference.rule_texts import diff_rule, generate_rule
from tests.conformance.reference.worlds import generate_world
from tests.support.cluster.programs import ProgramError
from tests.support.recordings.compare import check_file
from tests.support.recordings.lines import find

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from tests.conformance.reference.draws import Json


def main() -> int:
    """Run the command line."""
    parser = argparse.ArgumentParser(prog="python -m tests.conformance.reference", description=__doc__)
    for flag, inputs in (("--worlds", "recordings"), ("--manifests", "manifests"), ("--rules", "adapter rules")):
        parser.add_argument(flag, type=count, default=10_000, metavar="N", help=f"number of {inputs} (default: 10000)")
    parser.add_argument("--seed", type=int, help="random seed (default: chosen and printed)")
    parser.add_argument(
        "--keep", type=Path, default=Path("differing"), metavar="DIR", help="directory for differing inputs"
    )
    parser.add_argument("--kubernetes", choices=PROGRAMS, default=DEFAULT_VERSION, help="release of the recordings")
    options = parser.parse_args()
    if options.kubernetes != DEFAULT_VERSION:
        options.manifests = options.rules = 0
    seed = random.randrange(10**6) if options.seed is None else options.seed  # noqa: S311
    _print(f"seed {seed}: {options.worlds} recordings, {options.manifests} manifests, {options.rules} rules")
    try:
        differing = (
            _check_decisions(options.worlds, seed, options.keep, options.kubernetes)
            + _check_admission(options.manifests, seed, options.keep)
            + _check_rules(options.rules, seed, options.keep)
        )
    except (ProgramError, ReferenceFailedError) as error:
        sys.stderr.write(f"{error}\n")
        return 2
    return 1 if differing else 0


def _check_decisions(total: int, seed: int, keep: Path, release: str) -> int:
    if not total:
        return 0
    known = load_recordings()
    compared = differing = 0
    with tempfile.TemporaryDirectory() as directory:
        worlds = (generate_world(known, seed, number, release) for number in range(total))
        for path in find([run_controller(worlds, Path(directory), release)]):
            try:
                result = check_file(path)
                compared += result.compared
                found = result.lines
            except Exception as error:  # noqa: BLE001  # Save the input that caused the crash.
                found = [f"  {error!r}"]
            if found:
                differing += 1
                keep.mkdir(parents=True, exist_ok=True)
                _print("\n".join([f"differs: {shutil.copy(path, keep)}", *found]))
    _print(f"{compared} syncs compared, {differing} of {total} recordings differ")
    return differing


def _check_admission(total: int, seed: int, keep: Path) -> int:
    if not total:
        return 0
    known = load_manifests()
    generated = [generate_manifest(known, seed, number) for number in range(total)]
    with tempfile.TemporaryDirectory() as directory:
        outcomes, differing = _compare(
            generated, run_admission(generated, Path(directory)), diff_admission, keep / f"manifest-{seed}"
        )
    _print(
        f"{outcomes['refused']} manifests undecodable, {outcomes['errors']} invalid, {outcomes['stored']} stored; "
        f"{differing} differ"
    )
    return differing


def _check_rules(total: int, seed: int, keep: Path) -> int:
    if not total:
        return 0
    generated = [generate_rule(seed, number) for number in range(total)]
    with tempfile.TemporaryDirectory() as directory:
        outcomes, differing = _compare(
            generated, run_rules(generated, Path(directory)), diff_rule, keep / f"rule-{seed}"
        )
    _print(
        f"{outcomes['refused']} rules unparsable, {outcomes['failed']} failed, {outcomes['named']} matched, "
        f"{outcomes['filled']} rendered; {differing} differ"
    )
    return differing


def _compare(
    generated: list[Json], responses: Iterator[Json], diff: Callable[[Json, Json], str | None], keep: Path
) -> tuple[Counter[str], int]:
    """Count upstream's result types and the differences. Save each differing input under the prefix `keep`."""
    outcomes: Counter[str] = Counter()
    differing = 0
    for number, (item, upstream) in enumerate(zip(generated, responses, strict=True)):
        outcomes.update(upstream.keys())
        try:
            difference = diff(item, upstream)
        except Exception as error:  # noqa: BLE001  # Save the input that caused the crash.
            difference = repr(error)
        if difference:
            differing += 1
            keep.parent.mkdir(parents=True, exist_ok=True)
            saved = keep.with_name(f"{keep.name}-{number}.json")
            saved.write_text(json.dumps(item, indent=2) + "\n")
            _print(f"differs: {saved}\n  {difference}")
    return outcomes, differing


def _print(text: str) -> None:
    sys.stdout.write(f"{text}\n")
    sys.stdout.flush()


if __name__ == "__main__":
    sys.exit(main())
