"""A protocol of a scenario, with its label and options. entries.py resolves them."""

from typing import Any

import msgspec

from consensus_bench.contract import Options, Replica
from consensus_bench.contract.registry import find_protocol, make_options
from consensus_bench.scenario.option_defaults import options_under_load
from consensus_bench.scenario.roles import roles_in, with_non_members
from consensus_bench.topology.closed_forms import Roles


class ProtocolEntry(msgspec.Struct, frozen=True):
    """A protocol in a comparison: its ``label`` in the output, its ``spec`` and the options that the user set.

    A spec is a registered name such as "raft", or ``FILE.py:CLASS``.
    """

    label: str
    spec: str
    options: dict[str, Any]

    @property
    def protocol(self) -> type[Replica]:
        """The protocol's class."""
        return find_protocol(self.spec)

    def all_options(self, size: int) -> Options:
        """The options for a cluster of ``size`` replicas, with defaults filled in."""
        return make_options(self.protocol, self.options, size)

    @property
    def has_load_options(self) -> bool:
        """Whether it is a preset whose system behaves otherwise under load."""
        return bool(options_under_load(self.protocol.name))

    def under_load(self) -> ProtocolEntry:
        """Add the options with which a preset predicts its system's throughput, unless the user has set them."""
        return msgspec.structs.replace(self, options=options_under_load(self.protocol.name) | self.options)

    def tolerates(self, size: int) -> int:
        """How many of ``size`` replicas may crash."""
        return self.protocol.tolerates(size, self.all_options(size))

    def initial_roles(self, size: int) -> Roles:
        """The roles that this protocol gives to the replicas at the start, by replica number."""
        options = self.all_options(size)
        return with_non_members(roles_in(self.protocol, options), options, size)
