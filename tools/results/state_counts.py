"""Generate the table in results/explored/counts.md. The largest search takes minutes and 4 GB of memory."""

import json
import shlex
import subprocess
import sys
from pathlib import Path
from typing import Final

from tools.results.pages import RESULTS, replace_block, table

COLUMNS: Final = ("Protocol", "Configuration", "`consensus-bench explore ...`", "Result", "States", "Depth")
BASIC: Final = "--set pre_vote=false --set check_quorum=false"
STABLE: Final = f"--first-leader 0 --ballots 1 --timeouts 0 {BASIC}"
ELECTION: Final = f"--first-leader 0 --timeouts 1 --timer election {BASIC}"
LOSSES: Final = "--lost Nack --lost Fetch --lost Chosen --lost Heartbeat --lost Forward"
SEARCHES: Final = (
    ("one ballot", "basic-paxos --ballots 1"),
    ("two ballots", "basic-paxos"),
    ("two ballots and a crash", "basic-paxos --crashes 1"),
    ("three ballots", "basic-paxos --ballots 3 --timeouts 1 --lost Nack --lost Decided --lost Query --states 7000000"),
    ("two slots under one leader", f"multi-paxos {STABLE}"),
    ("a write and a quorum read", f"multi-paxos {STABLE} --reads 1 --set reads=quorum"),
    ("two slots and a leader change, some message types dropped", f"multi-paxos {ELECTION} {LOSSES}"),
    ("the same, with all message types", f"multi-paxos {ELECTION} --states 100000000"),
    (
        "the same, some message types dropped, and a crash",
        f"multi-paxos {ELECTION} {LOSSES} --crashes 1 --states 12000000",
    ),
    ("three entries in one term", f"raft {STABLE}"),
    ("a leader change, one command", f"raft {ELECTION} --commands 1"),
    ("a leader change, two commands", f"raft {ELECTION} --lost Forward --lost Refused --lost Conflict"),
    ("two interfering commands", "epaxos --ballots 1 --timeouts 0"),
    ("one command, recovered by another replica", "epaxos --commands 1 --timeouts 3 --timer sweep"),
    (
        "one command, a crash, recovered by its leader",
        "epaxos --commands 1 --proposers 1 --ballots 1 --timeouts 0 --crashes 1",
    ),
    ("two interfering commands and a crash", "epaxos --ballots 1 --timeouts 0 --crashes 1 --states 1000000"),
)


def row(description: str, flags: str) -> tuple[str, ...]:
    """Run one search and return its table row."""
    command = [str(Path(sys.executable).with_name("consensus-bench")), "explore", *shlex.split(flags), "--json"]
    found = json.loads(subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False).stdout)
    verdict = "violated" if found["trace"] else "no violation"
    if found["extent"] != "closed":
        verdict += f"; incomplete, {found['frontier']:,} states not expanded"
    return flags.split()[0], description, f"`{flags}`", verdict, f"{found['states']:,}", str(found["depth"])


if __name__ == "__main__":
    replace_block(RESULTS / "explored" / "counts.md", "counts", table(COLUMNS, (row(*each) for each in SEARCHES), 4))
