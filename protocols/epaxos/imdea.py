"""EPaxos with its options set to behave as that of imdea-software/swiftpaxos.

docs/guide/options.md gives their sources.
"""

from typing import Literal

from consensus_bench.protocols.epaxos.epaxos import EPaxos
from consensus_bench.protocols.epaxos.options import EPaxosOptions


class _ImdeaOptions(EPaxosOptions, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """EPaxos' options with the behaviour of imdea-software/swiftpaxos."""

    rules: Literal["star", "sosp13"] = "sosp13"
    execution_order: Literal["pairwise", "published"] = "published"
    thrifty: bool = True
    respond_on_quorum: bool = False
    waits_for: Literal["conflicts", "rows"] = "rows"
    reads: Literal["log"] = "log"


class EPaxosImdea(EPaxos):
    """An EPaxos replica configured like the code at IMDEA, the baseline of the SwiftPaxos paper (NSDI'24)."""

    __slots__ = ()
    name = "epaxos-imdea"
    options_type = _ImdeaOptions  # type: ignore[assignment]  # it accepts fewer read modes
