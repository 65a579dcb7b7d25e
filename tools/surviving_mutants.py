"""Runs mutmut on a package or module, and prints the mutants that the fast tests miss. `make mutants` calls it."""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
import sys
from collections import Counter
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
FOLDER = ROOT / "build" / "mutants"
READ_BY_TESTS = ["benchmarks", "docs", "protocols", "results", "tools", "topologies"]


def prepare(source: Path, tests: list[str], skipped: list[str]) -> None:
    """Give mutmut a project of links, because it reads its settings from the current folder and writes there."""
    shutil.rmtree(FOLDER, ignore_errors=True)
    (FOLDER / "mutants").mkdir(parents=True)
    for name in ("consensus_bench", "tests", "pyproject.toml"):
        (FOLDER / name).symlink_to(ROOT / name)
    for name in READ_BY_TESTS:
        (FOLDER / "mutants" / name).symlink_to(ROOT / name)
    # mutmut does not follow this link when it copies the package.
    (FOLDER / "mutants" / "consensus_bench").mkdir()
    (FOLDER / "mutants" / "consensus_bench" / "protocols").symlink_to(ROOT / "protocols")

    settings = {
        "source_paths": ["consensus_bench"],
        "only_mutate": [str(source) if source.suffix else f"{source}/*"],
        "disable_mutation_types": skipped,
        "pytest_add_cli_args": ["-n0", "-m", "not slow", "--tb=no", "-p", "no:cacheprovider"],
        "pytest_add_cli_args_test_selection": tests,
    }
    lines = [f"{key} = " + "\n    ".join(values) for key, values in settings.items() if values]
    (FOLDER / "setup.cfg").write_text("\n".join(["[mutmut]", *lines, "use_git_change_detection = false\n"]))


def print_survivors() -> None:
    """Print the changed lines of each survivor, and how many mutants had each outcome."""
    from mutmut.mutation.data import SourceFileMutationData
    from mutmut.mutation.diff_apply import get_diff_for_mutant
    from mutmut.stats import status_by_exit_code
    from mutmut.utils.file_utils import walk_mutatable_files

    counts = Counter[str]()
    for path in sorted(walk_mutatable_files()):
        data = SourceFileMutationData(path=path)
        data.load()
        statuses = {name: status_by_exit_code[code] for name, code in data.exit_code_by_key.items()}
        counts.update(statuses.values())
        for name in (name for name, status in statuses.items() if status == "survived"):
            diff = get_diff_for_mutant(name, path=path).splitlines()[2:]
            print(name, *(line for line in diff if line.startswith(("-", "+"))), sep="\n")
        for function in sorted({name.rpartition("__mutmut")[0] for name in statuses if statuses[name] == "no tests"}):
            print(f"{function}: no test calls it")
    print(f"{counts.total()} mutants:", ", ".join(f"{count} {status}" for status, count in counts.most_common()))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("package", help="a folder or a .py file below consensus_bench/")
    parser.add_argument("tests", nargs="*", help="test files or folders; by default, the package's folder in tests/")
    parser.add_argument("--jobs", type=int, default=1)
    parser.add_argument("--skip", nargs="*", default=[], help="mutmut's types of mutation to leave out")
    arguments = parser.parse_args()

    package = Path(arguments.package.removeprefix("consensus_bench/"))
    source = "consensus_bench" / package
    tests = arguments.tests or [str("tests" / (package.parent if package.suffix else package))]
    if not package.parts or not (ROOT / source).exists():
        parser.error("PACKAGE must be a folder or a .py file below consensus_bench/, such as report/topics")
    for test in tests:
        if not (ROOT / test.partition("::")[0]).exists():
            parser.error(f"{test} does not exist; name the tests with TESTS")

    prepare(source, tests, arguments.skip)
    os.chdir(FOLDER)
    with Path("log.txt").open("w") as log:
        command = [sys.executable, "-m", "mutmut", "run", "--max-children", str(arguments.jobs)]
        print(f"mutmut reports its progress in {FOLDER / log.name}", flush=True)
        if subprocess.run(command, stdout=log, stderr=log, check=False).returncode:
            sys.exit("mutmut failed; the end of that file says why")
    print_survivors()


if __name__ == "__main__":
    main()
