"""The options of a hosted protocol: those that the adapter implements, and those that its host declares."""

from typing import Any, ClassVar, Final, Literal

import msgspec

from consensus_bench.contract import ConfigError, Options
from consensus_bench.hosted.wire import Description, Option

_BY_FEATURE: Final[dict[str, dict[str, Option]]] = {
    "reads": {
        "reads": Option("index", "How reads are served: through the log, or with the implementation's read index."),
        "one_read_batch": Option(True, "Whether a replica has at most one batch of reads in flight, as in etcd."),
    },
    "snapshots": {"snapshot_every": Option(0, "Offer a snapshot after this many committed entries; 0 means never.")},
}


class _HostedOptions(Options, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The options of every hosted protocol."""

    declared: ClassVar[dict[str, Option]] = {}

    election_timeout_ms: tuple[float, float] = (1000.0, 2000.0)
    """The host is given the lower limit, and the implementation randomizes its timeout in its own way."""
    retry_ms: float = 800.0
    """Timeout after which a read index is requested again, and the host's retransmission interval if it has one."""
    responds: Literal["contact", "leader"] = "contact"
    """Who responds to a write: the replica that received it, as in etcd, or also the leader, as in raft. With
    "contact", the retry of an executed write goes through the log again; with "leader", it is answered at once."""
    resubmit_requests: bool = False
    """Whether a replica proposes its pending requests again when the leader changes."""

    def validate(self, size: int) -> None:
        super().validate(size)
        for name, option in self.declared.items():
            value = getattr(self, name)
            if type(value) in (int, float) and value < option.minimum:
                raise ConfigError(f"{name} = {value}: must be at least {option.minimum}")


def options_type(description: Description) -> type[_HostedOptions]:
    """Create the options class of a host. Raises ``msgspec.ValidationError`` for an invalid default."""
    declared = {name: each for feature in description.features for name, each in _BY_FEATURE.get(feature, {}).items()}
    common: dict[str, Any] = {field.name: field.type for field in msgspec.structs.fields(_HostedOptions)}
    common |= {name: Literal["log", "index"] if name == "reads" else type(o.default) for name, o in declared.items()}
    for name, option in description.options.items():
        if name not in common and (hasattr(_HostedOptions, name) or any(name in each for each in _BY_FEATURE.values())):
            raise msgspec.ValidationError(f"the option name '{name}' is reserved")
        declared[name] = Option(option.default, option.about or declared.get(name, option).about, option.minimum)
    kinds = {name: common.get(name, type(option.default)) for name, option in declared.items()}
    fields = [(name, kind, msgspec.convert(declared[name].default, kind)) for name, kind in kinds.items()]
    created: Any = msgspec.defstruct(
        "DeclaredOptions", fields, bases=(_HostedOptions,), namespace={"declared": declared}, kw_only=True
    )
    return created  # type: ignore[no-any-return]
