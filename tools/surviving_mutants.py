"""Runs mutmut on packages or modules, and prints the mutants that the fast tests miss. `make mutants` calls it."""

import argparse
import os
import random
import shutil
import subprocess
import sys
from collections import Counter
from contextlib import redirect_stdout
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
FOLDER = ROOT / "build" / "mutants"
READ_BY_TESTS = ["benchmarks", "docs", "protocols", "results", "tools", "topologies"]


def prepare(sources: list[Path], tests: list[str], skipped: list[str]) -> None:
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
        "only_mutate": [str(source) if source.suffix else f"{source}/*" for source in sources],
        "disable_mutation_types": skipped,
        "pytest_add_cli_args": ["-n0", "-m", "not slow", "--tb=no", "-p", "no:cacheprovider"],
        "pytest_add_cli_args_test_selection": tests,
    }
    lines = [f"{key} = " + "\n    ".join(values) for key, values in settings.items() if values]
    (FOLDER / "setup.cfg").write_text("\n".join(["[mutmut]", *lines, "use_git_change_detection = false\n"]))


def draw_sample(size: int, seed: int, jobs: int) -> list[str]:
    """Generate the mutants, which mutmut then reuses, and return the names of a random sample."""
    from mutmut.__main__ import collect_source_file_mutation_data, create_mutants
    from mutmut.utils.file_utils import copy_src_dir

    copy_src_dir()
    create_mutants(jobs)
    mutants, _ = collect_source_file_mutation_data(mutant_names=())
    names = sorted(name for _, name, _ in mutants)
    return random.Random(seed).sample(names, min(size, len(names)))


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

    caught = counts["killed"] + counts["timeout"]
    checked = counts.total() - counts["not checked"]
    print(f"The tests catch {caught} of {checked} ({100 * caught / max(checked, 1):.1f} %)")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("packages", help="folders or .py files below consensus_bench/, separated by spaces")
    parser.add_argument("tests", nargs="*", help="test files or folders; by default, the packages' folders in tests/")
    parser.add_argument("--jobs", type=int, default=1)
    parser.add_argument("--skip", nargs="*", default=[], help="mutmut's types of mutation to leave out")
    parser.add_argument("--sample", type=int, default=0, help="check only so many mutants, drawn at random")
    parser.add_argument("--seed", type=int, default=1, help="of the sample")
    arguments = parser.parse_args()

    packages = [Path(name.removeprefix("consensus_bench/")) for name in arguments.packages.split()]
    sources = ["consensus_bench" / package for package in packages]
    tests = arguments.tests or sorted({str("tests" / (each.parent if each.suffix else each)) for each in packages})
    if not sources or not all((ROOT / source).exists() for source in sources):
        parser.error("PACKAGE must name folders or .py files below consensus_bench/, such as report/topics")
    for test in tests:
        if not (ROOT / test.partition("::")[0]).exists():
            parser.error(f"{test} does not exist; name the tests with TESTS")

    prepare(sources, tests, arguments.skip)
    os.chdir(FOLDER)
    with Path("log.txt").open("w") as log:
        print(f"mutmut reports its progress in {FOLDER / log.name}", flush=True)
        with redirect_stdout(log):
            sample = draw_sample(arguments.sample, arguments.seed, arguments.jobs) if arguments.sample else []
        command = [sys.executable, "-m", "mutmut", "run", "--max-children", str(arguments.jobs), *sample]
        if subprocess.run(command, stdout=log, stderr=log, check=False).returncode:
            sys.exit("mutmut failed; the end of that file says why")
    print_survivors()


if __name__ == "__main__":
    main()
