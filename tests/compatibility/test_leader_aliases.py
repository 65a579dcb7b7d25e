"""Subclasses of Raft and Multi-Paxos that use the names of earlier releases still take effect."""

from importlib import import_module

import pytest
from consensus_bench.compat.aliases import ATTRIBUTES
from definitions import instance_attributes

from consensus_bench.contract import Cluster, Context
from consensus_bench.protocols.multi_paxos import MultiPaxos
from consensus_bench.protocols.multi_paxos.core import Fetch, Promise
from consensus_bench.protocols.raft import Raft
from consensus_bench.protocols.raft.core import Appended, AppendEntries, Conflict, Vote


def started(protocol):
    replica = protocol(0, Cluster(3, first_leader=0), protocol.options_type())
    replica.on_start(Context())
    return replica


def test_each_former_name_resolves_to_the_current_attribute():
    for module, classes in ATTRIBUTES.items():
        for name, renamed in classes.items():
            base = getattr(import_module(f"consensus_bench.{module}"), name)
            on_class = {old: new for old, new in renamed.items() if hasattr(base, new)}
            assert {*renamed.values()} - {*on_class.values()} <= instance_attributes(base)
            for cls in (base, *base.__subclasses__()):
                assert [old for old, new in on_class.items() if getattr(cls, old) is not getattr(cls, new)] == []


@pytest.mark.parametrize("as_mixin", [False, True])
@pytest.mark.parametrize(("protocol", "vote"), [(Raft, Vote(1, True)), (MultiPaxos, Promise((1, 0), ()))])
def test_an_override_under_a_former_name_runs_once_and_reaches_the_extensions(protocol, vote, as_mixin):
    calls = []

    class Former(object if as_mixin else protocol):
        __slots__ = ()

        def _lead(self, ctx):
            calls.append(self.role)
            super()._lead(ctx)

    replica = started(type("Mixed", (Former, protocol), {"__slots__": ()}) if as_mixin else Former)
    for source in (0, 1):
        getattr(replica, protocol.handlers[type(vote)])(Context(), source, vote)
    assert (calls, replica.role) == (["candidate"], "leader")
    assert replica.transfer.silence[2] > 0  # set by the extension, not by the core


def test_a_documented_rule_can_be_removed_under_its_former_name():
    class NoCheck(Raft):
        __slots__ = ()

        def _agrees(self, index, term):
            return True

    for protocol, response in (Raft, Conflict), (NoCheck, Appended):
        ctx = Context()
        started(protocol).on_append_entries(ctx, 1, AppendEntries(2, 5, 1, (), 0))
        assert type(ctx.effects[-1][2]) is response


def test_a_former_field_is_readable_and_writable():
    class Former(MultiPaxos):
        __slots__ = ()

        def _teach(self, ctx, to, first):
            self.committed += first

    replica = started(Former)
    before = replica.slot_out
    replica.on_fetch(Context(), 1, Fetch(7))
    assert replica.clone().slot_out == before + 7


def test_former_message_fields():
    message = AppendEntries(1, previous_index=2, previous_term=3, entries=(), commit_index=0)
    assert message == AppendEntries(1, 2, 3, (), 0)
    assert (message.previous_index, message.previous_term) == (2, 3)
    assert Conflict(1, previous_index=2, hint_index=0, hint_term=0).prev_log_index == 2
