"""Names the kinds of read that a protocol offers, and those that a simulated scenario has served."""

from typing import Final

from consensus_bench.checking.soak.healthy_sites import ISOLATED_LEASEHOLDER
from consensus_bench.checking.soak.scenarios import read_modes
from consensus_bench.contract import Options, Replica
from consensus_bench.contract.options import option_value
from consensus_bench.measure.operations import Operations
from consensus_bench.scenario.scenario import Scenario

_WITH_FOLLOWER_READS: Final = ("index", "lease")
_AT_ISOLATED_LEADER: Final = "lease reads at an isolated leader"
"""Only these show whether a lease ends in time."""


def read_kinds(protocol: type[Replica]) -> list[str]:
    """Return each value of the option ``reads``, also with ``follower_reads`` where that applies."""
    has_follower_reads = "follower_reads" in protocol.options_type.__struct_fields__
    modes = read_modes(protocol)
    kinds = dict.fromkeys(_name(mode, at_follower) for mode in modes for at_follower in (False, has_follower_reads))
    return [*kinds, _AT_ISOLATED_LEADER] if "lease" in modes else list(kinds)


def served_kinds(scenario: Scenario, options: Options, operations: Operations) -> frozenset[str]:
    """Return the kinds of read that a run has exercised: none, unless it has answered a get."""
    answered_gets = operations.is_read & operations.is_answered
    if not answered_gets.any():
        return frozenset()
    kind = _name(option_value(options, "reads", "log"), getattr(options, "follower_reads", False))
    return frozenset({kind, _AT_ISOLATED_LEADER} if scenario.name == ISOLATED_LEASEHOLDER else {kind})


def _name(mode: str, at_follower: bool) -> str:
    return f"{mode} reads with follower_reads" if at_follower and mode in _WITH_FOLLOWER_READS else f"{mode} reads"
