"""The rows of the changelog's tables of defaults, and the scenarios that the release before each saved for them.

    PYTHONPATH=SOURCES python tests/compatibility/changed_defaults.py NAME

records the scenarios of the release NAME, whose unpacked archive is SOURCES, in NAME.defaults.json.
"""

import json
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

import consensus_bench

_SMALL = {"protocols": ["raft"], "runs": 1, "clients": 1}
_FIVE = ["us-east-2", "us-west-2", "eu-west-1", "ap-southeast-1", "ap-south-1"]
SETTINGS = {  # by the last release that had the former default
    "0.11.0": {
        "light load": {"sites": ["us-east-1:3"], "protocols": ["raft", "epaxos"], "runs": 1, "size": "32KB",
                       "duration": 0.8, "warmup": 0.3},
        "best leader": {**_SMALL, "sites": _FIVE, "read_percent": 90, "read_by": "lease", "duration": 2},
    },
    "0.12.0": {
        "cost of sending": {**_SMALL, "duration": 2},
        "low rate": {"protocols": ["raft"], "runs": 1, "rate": 5},
    },
    "0.13.0": {
        "shares": {"protocols": ["raft"], "runs": 1, "client_sites": ["Virginia=3", "Tokyo"], "rate": 50,
                   "duration": 2},
    },
}  # fmt: skip
DESIGN = {"compare": {"no_sweeps": True}, "study": {"vary": {"conflict": [2]}}}


def saved_scenario(command, settings):
    with TemporaryDirectory() as folder:
        getattr(consensus_bench, command)(**settings, **DESIGN[command], jobs=1, out=folder)
        return Path(folder, "scenario.toml").read_text(encoding="utf-8")


if __name__ == "__main__":
    rows = SETTINGS[sys.argv[1]].items()
    texts = {row: {command: saved_scenario(command, settings) for command in DESIGN} for row, settings in rows}
    with Path(__file__).with_name(f"{sys.argv[1]}.defaults.json").open("x", encoding="utf-8") as file:
        print(json.dumps(texts, indent=1), file=file)
