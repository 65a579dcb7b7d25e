"""The alarms that are no faults. An exemption has its reason, and describes a kind of command, never a single one."""

import re
from typing import Final, NamedTuple

from tools.combinations.runs import Run


class Exemption(NamedTuple):
    law: str
    alarm: str
    """A pattern in the alarm."""
    context: str
    """A pattern in the command or in what it prints."""
    reason: str


EXEMPTIONS: Final = (
    Exemption(
        "Heals",
        "",
        r"not keep up|overload|saturate|backlog keeps growing|grows with the run",
        "the screen says that the load is too high",
    ),
    Exemption(
        "Heals",
        r"^(private_|read_|write_)?(mean|p\d+)\w* is",
        r"ran out of retries",
        "the screen says why there is none",
    ),
    Exemption("Heals", r"^(detect|elect)_", r"", "a short fault can end before anybody suspects it"),
    Exemption("Heals", r"^longest_wait", r"[Ff]ailed requests|without a response", "a failed request never gets one"),
    Exemption("Heals", r"is infinite: [\d.]+ load ", r"", "a sweep of the load goes beyond the maximum on purpose"),
    Exemption("Heals", r"^recovered_", r"lossy-link.*[Oo]utages repeat", "the loss goes on, and the screen says so"),
    Exemption(
        "Heals",
        "",
        r"--size (64KB|1MB).*the run ends during lossy-link",
        "TCP cannot carry the load, and the screen names the loss",
    ),
    Exemption("Rerun", "no measured operation has completed", r"within 1 s is 0.0 %", "there is nothing to show"),
    Exemption(
        "Rerun", "too slow", r"before the fault, the load saturates", "an overload is replayed without the engine"
    ),
    Exemption("Heals", r" epaxos", r"limit of this implementation", "the screen says that our code blocks the repair"),
    Exemption("Rerun", "no fault had an effect", r"had no effect in any trial", "there is nothing to show"),
    Exemption("Fair", "", r"--leader none", "each protocol elects its own leader"),
)


def is_exempt(law: str, alarm: str, run: Run) -> bool:
    context = f"{run.command} {run.screen}"
    return any(
        each.law == law and re.search(each.alarm, alarm) and re.search(each.context, context) for each in EXEMPTIONS
    )
