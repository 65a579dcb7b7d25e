"""Replies to clients (``Context.reply``) in the checkers, and the responses to which they can lead."""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from consensus_bench.contract import Cluster, Command, Message, Options, Replica, ReplicaId
from consensus_bench.contract.replies import accepted_replica


class Reply(NamedTuple):
    """A message from ``replica`` to the client of ``command``, with its speculative result."""

    replica: ReplicaId
    command: Command
    message: Message
    result: int | None


type Completion = tuple[Reply, tuple[Reply, ...]]
"""The reply whose result a client accepts, and all replies that it then holds, by replica."""


def accepted_reply(protocol: type[Replica], held: Iterable[Reply], cluster: Cluster, options: Options) -> Reply | None:
    """Return the reply whose result a client accepts, if it holds these, at most one from each replica."""
    replies = {reply.replica: reply for reply in held}
    replica = accepted_replica(protocol, {each: reply.message for each, reply in replies.items()}, cluster, options)
    return None if replica is None else replies[replica]


def completions(
    protocol: type[Replica], sent: Sequence[Reply], cluster: Cluster, options: Options
) -> Iterator[Completion]:
    """Yield every way in which the replies ``sent`` for one command can complete it, those with the fewest first.

    This searches the states of the client. Any reply can arrive next, and replaces an earlier one of its sender.
    """
    states: list[tuple[Reply, ...]] = [()]
    seen = set(states)
    for held in states:
        for reply in sent:
            others = [other for other in held if other.replica != reply.replica]
            after = tuple(sorted([*others, reply], key=lambda each: each.replica))
            if after not in seen:
                seen.add(after)
                if accepted := accepted_reply(protocol, after, cluster, options):
                    yield accepted, after
                else:
                    states.append(after)
