"""Check laws on generated commands, and write each one's output to FOLDER/NUMBER.txt. The status is 1 after a fault.

FOLDER keeps the runs until the package's code changes. So a round resumes, and a changed law needs no simulation.
"""

import argparse
import sys
from collections import Counter
from itertools import islice
from pathlib import Path

from tools.combinations import forked
from tools.combinations.alarms import Alarm, alarms, chosen_laws, recurs, shrunk
from tools.combinations.command import Command
from tools.combinations.generate import commands
from tools.combinations.runs import Runner


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tools.combinations", description=__doc__)
    parser.add_argument("folder", type=Path)
    source = parser.add_mutually_exclusive_group(required=True)
    source.add_argument("--seed", type=int, help="draw the commands with this seed")
    source.add_argument("--command", type=Command.parse, action="append", help="check this one instead (repeatable)")
    parser.add_argument("--count", type=int, default=300, help="stop before the command with this number")
    parser.add_argument("--start", type=int, default=0, help="skip the commands before this number")
    parser.add_argument("--costly", type=int, default=1, help="check this many laws that need a second command")
    parser.add_argument("--no-shrinking", action="store_true", help="print a fault with its whole command")
    return parser.parse_args()


def main() -> None:
    options = _options()
    runner = Runner(options.folder)
    forked.warm_up()
    checks: Counter[str] = Counter()
    faults: list[Alarm] = []
    for number, command in islice(enumerate(options.command or commands(options.seed)), options.start, options.count):
        before_s = runner.cpu_s
        run = runner.run(command)
        transcript = f"$ consensus-bench {command}\n{run.outcome.err}{run.outcome.out}[status {run.outcome.status}]\n"
        (options.folder / f"{number}.txt").write_text(transcript, encoding="utf-8")
        laws = chosen_laws(run, options.costly)
        checks.update({law.name for law in laws})
        found = [*alarms(run, laws, runner)]
        print(f"{number} ({runner.cpu_s - before_s:.1f} s, status {run.outcome.status}) {command}")

        for alarm in found:
            if not recurs(alarm, runner):
                print(f"    ? {alarm.law.name}, with one seed only: {alarm.text}")
                continue
            print(f"    ! {alarm.law.name}: {alarm.text}")
            faults.append(alarm)
            if not options.no_shrinking:
                print(f"      consensus-bench {shrunk(alarm, runner).command}")

    print(f"Checked: {', '.join(f'{name} {count}' for name, count in checks.items())}.")
    print(f"{len(faults)} alarms count. The runs took {runner.cpu_s / 60:.1f} CPU minutes.")
    sys.exit(bool(faults))


if __name__ == "__main__":
    main()
