"""Run generated commands, and write each one's output to FOLDER/NUMBER.txt. The status is 1 if a check fails.

The checks find crashes, refusals and broken text. Only reading the output finds wrong answers.
"""

import argparse
import shlex
import sys
from itertools import islice
from pathlib import Path

from tools.combinations import forked
from tools.combinations.checks import Check
from tools.combinations.generate import commands


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tools.combinations", description=__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--seed", type=int, required=True)
    parser.add_argument("--count", type=int, default=100, help="stop before the command with this number")
    parser.add_argument("--start", type=int, default=0, help="skip the commands before this number")
    options = parser.parse_args()

    options.folder.mkdir(parents=True, exist_ok=True)
    forked.warm_up()
    has_failed = False
    for number, command in islice(enumerate(commands(options.seed)), options.start, options.count):
        check = Check(command, options.folder / str(number), number)
        check.run()
        (options.folder / f"{number}.txt").write_text(check.transcript, encoding="utf-8")
        print(f"{number} ({check.cpu_s:.1f} s) {shlex.join(command.arguments)}", *check.problems, sep="\n    ! ")
        has_failed |= bool(check.problems)
    sys.exit(has_failed)


if __name__ == "__main__":
    main()
