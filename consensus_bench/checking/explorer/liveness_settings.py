"""The settings of ``liveness``."""

from typing import Annotated, Any, ClassVar, Literal

import msgspec
from msgspec.structs import replace

from consensus_bench.checking.explorer.bounds import Bounds
from consensus_bench.scenario import shared_settings as shared
from consensus_bench.scenario.fields import Config, Setting

_SHARED = Bounds.declared()


class Liveness(Config, frozen=True, kw_only=True):
    """The bounds of a search for livelocks, and the fairness assumptions to check."""

    command: ClassVar[str] = "liveness"

    # fmt: off
    replicas: Annotated[int, _SHARED["replicas"]] = 3
    proposers: Annotated[int, _SHARED["proposers"]] = 2
    timers: Annotated[Literal["patient", "any"], Setting(
        "Let a timer fire only after a full round trip (patient), or at any moment.", common=True)] = "patient"
    network: Annotated[Literal["any", "fifo"], Setting(
        "Deliver the messages of a link in any order, or in FIFO order.", common=True)] = "any"
    window: Annotated[int, Setting(
        "Prune states in which the highest and lowest term (or ballot round) differ by COUNT or more.", "COUNT",
        common=True, least=1)] = 2
    rounds: Annotated[int | None, Setting(
        "Limit the round number.", "COUNT", aliases=("ballots",), least=1, default_text="unlimited")] = None
    states: Annotated[int, Setting("Stop after this many distinct states.", "COUNT", common=True, least=1)] = 200_000
    fairness: Annotated[tuple[str, ...], Setting(
        "Check only this fairness assumption (repeatable): none, weak-delivery, weak, strong-delivery, strong or "
        "every-choice. weak and strong cover deliveries and timeouts, and the -delivery forms only deliveries. "
        "every-choice models a random scheduler.", "NAME", common=True, repeated="fairness")] = ()
    options: Annotated[dict[str, Any], shared.OPTIONS] = msgspec.field(default_factory=dict)
    out: Annotated[str, replace(
        shared.OUT, help="Write the verdicts, and a trace and diagram of any livelock, to DIR.", default_text="")] = ""
    # fmt: on
