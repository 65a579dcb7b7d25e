"""The live driver holds a response only if its value could still be lost."""

import asyncio
import io
import random
from types import SimpleNamespace

import pytest
from live_protocols import SingleCopy

from consensus_bench.contract import Cluster, Command, Options
from consensus_bench.contract.steps import Request
from consensus_bench.live.driver import Driver
from consensus_bench.live.timing import Clock
from consensus_bench.simulation.operations import NEVER


class OneCopy(SingleCopy):
    __slots__ = ()

    def on_request(self, ctx, command):
        if command.kind == "get":
            ctx.read(command)
        else:
            ctx.persist(command.sequence, command)
            ctx.commit(command.sequence, command)
            ctx.execute(command)
        ctx.answer(command)


@pytest.mark.parametrize(("only_chosen", "expected"), [(False, {2: NEVER}), (True, {2: NEVER, 3: 7})])
def test_reads_while_the_disk_stalls(only_chosen, expected, monkeypatch):
    monkeypatch.setattr(OneCopy, "executes_only_chosen", only_chosen)
    sent = []

    async def main():
        replica = OneCopy(0, Cluster(3), Options())
        driver = Driver(
            replica, SimpleNamespace(), io.BytesIO(), Clock(), random.Random(1), lambda _, m: sent.append(m)
        )
        for command in (Command(0, 1, "put", 5, 7), Command(0, 2, "get", 6), Command(0, 3, "get", 5)):
            driver.step(Request(command))

    asyncio.run(main())
    assert {response.sequence: response.result for response in sent} == expected
    assert {len(response.padding) for response in sent} == {16}  # even for the key that was never written


class SavesSome(SingleCopy):
    """Saves a command of key 0 before its commit, and any other after its response."""

    __slots__ = ()

    @classmethod
    def responds_on_quorum(cls, options):
        return True

    def on_request(self, ctx, command):
        if command.key == 0:
            ctx.persist(command.sequence, command)
        ctx.commit(command.sequence, command)
        ctx.execute(command)
        ctx.answer(command)
        ctx.persist(command.sequence, command)
        ctx.send(1, command)


@pytest.mark.parametrize(("only_chosen", "expected"), [(False, [1, 2]), (True, [1, 2, 3, 4])])
def test_responses_overtake_sends_until_a_commit_needs_the_disk(only_chosen, expected, monkeypatch):
    monkeypatch.setattr(SavesSome, "executes_only_chosen", only_chosen)
    sent = []

    async def main():
        replica = SavesSome(0, Cluster(3), Options())
        driver = Driver(
            replica, SimpleNamespace(), io.BytesIO(), Clock(), random.Random(1), lambda _, m: sent.append(m)
        )
        for sequence, key in enumerate((1, 1, 0, 1), start=1):
            driver.step(Request(Command(0, sequence, "put", key, sequence)))

    asyncio.run(main())
    assert [message.sequence for message in sent] == expected
