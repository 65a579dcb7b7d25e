"""Builds the graph of states in which a protocol has not reached its goal, for liveness checking.

The goal is a chosen value in Basic Paxos and an elected leader in Raft and Multi-Paxos (see ``subjects``). These
protocols only compare and increment rounds. (A round is a Raft term, or the counter in a ballot.) Once every proposer
has a nonzero round, adding a constant to all rounds therefore preserves behaviour, and states that differ only by a
shift are merged. A state is pruned if its highest and lowest rounds differ by ``window`` or more.

The network neither loses nor duplicates messages. On unordered links, identical messages in flight are merged.
"""

from collections import Counter
from collections.abc import Iterator
from functools import cache
from typing import Any, Final, Literal, TypeAlias

import msgspec

from consensus_bench.checking import require_sources
from consensus_bench.checking.explorer.bounds import Bounds
from consensus_bench.checking.explorer.subjects import rounds_in, shift_rounds, subject_of
from consensus_bench.contract import Cluster, ConfigError, Message, Options, Replica, ns
from consensus_bench.contract.context import (
    BROADCAST,
    BROADCAST_UNSYNCED,
    CANCEL_TIMER,
    COMMIT,
    NOTE,
    SEND,
    SEND_UNSYNCED,
    SET_TIMER,
)
from consensus_bench.contract.errors import at_least
from consensus_bench.contract.steps import Deliver, Input, Request, Start, Timer, step

type Timers = Literal["any", "patient"]
"""When a timer may fire: at "any" moment, or only after a round trip ("patient").

A patient timer waits for two waves of messages. The first wave is everything in flight when the timer is set, and the
second is everything sent until the first wave has been delivered. In Basic Paxos, the timer instead waits for the
messages of the proposer's current ballot and for Nacks to the proposer. A timer set to less than the normal timeout,
such as the backoff after a Nack, may fire at any moment.
"""
SHORT: Final = "short"
"""A marker in a replica's timer set: the timer was last set to less than the normal timeout."""
type Network = Literal["any", "fifo"]
"""The delivery order on a link."""
type Envelope = tuple[int, int, Message, int, int]
"""(source, to, message, first, second). The last two are bit masks of the replicas whose patient timer waits for this
message as part of the first or second wave (see ``Timers``)."""
Action: TypeAlias = tuple[str, int, int, str]
"""("deliver", source, to, message type) or ("time-out", replica, replica, name)."""
type State = tuple[tuple[int, ...], tuple[Envelope, ...]]
Sent: TypeAlias = tuple[int, Message]


class Outcome(msgspec.Struct, frozen=True):
    """The result of a step: the index of the replica's new state, the messages sent and whether the goal was reached.

    ``timer`` is True if the normal timeout was armed, False if it fired, was cancelled or was replaced by a shorter
    one, and None if it is unchanged.
    """

    node: int
    sent: tuple[Sent, ...]
    reached: bool
    timer: bool | None


class Edge(msgspec.Struct, frozen=True):
    """A transition to state ``to``, which is None for the goal and -1 if pruned.

    All rounds in the target state are shifted down by ``lowered``.
    """

    action: Action
    message: Message | None
    to: int | None
    lowered: int = 0


class Graph(msgspec.Struct):
    """The states reachable before the goal, with the outgoing ``edges`` of each.

    ``blocked`` counts pruned transitions, and ``decisions`` those that reach the goal. ``closed`` is false if the
    search reached its state limit.
    """

    edges: list[list[Edge]]
    blocked: int = 0
    decisions: int = 0
    closed: bool = True

    @property
    def is_whole(self) -> bool:
        """Whether nothing was pruned and no state is a deadlock, so that only a cycle can avoid the goal forever."""
        return self.closed and not self.blocked and all(self.edges)


class _Node(msgspec.Struct, frozen=True):
    replica: Replica
    timers: frozenset[Any]


class LivenessSearch:
    """Enumerates the states before the goal.

    Only the first ``proposers`` replicas time out and, in Basic Paxos, receive requests. If ``rounds`` is set, states
    with a higher round are pruned, and rounds are not shifted.
    """

    def __init__(
        self, protocol: type[Replica], options: Options, *, proposers: int, timers: Timers, window: int,
        replicas: int = 3, rounds: int | None = None, states: int = 200_000, network: Network = "any",
    ) -> None:  # fmt: skip
        require_sources()
        self.subject = subject_of(protocol.name)
        at_least(1, replicas=replicas, proposers=proposers, window=window, rounds=rounds, states=states)
        if proposers > replicas:
            raise ConfigError(f"--proposers {proposers}: there are only {replicas} replicas")
        self.replicas = replicas
        self.proposers = proposers
        self.timers = timers
        self.window = window
        self.rounds = rounds
        self.bound = states
        self.commands = (
            Bounds(proposers=proposers, commands=proposers).make_commands() if self.subject.needs_request else ()
        )
        self.network = network
        self._tracks_round_trips = timers == "patient" and not self.subject.ballot
        self._nodes: list[_Node] = []
        self._numbers: dict[Any, int] = {}
        self._step = cache(self._step_node)
        self._rounds_of = cache(self._find_rounds)
        self._lower = cache(self._lower_node)
        self._lower_message = cache(self._shift_message)
        cluster = Cluster(replicas, (), None)
        self._first = [_Node(protocol(me, cluster, options.for_replica()), frozenset()) for me in range(replicas)]

    def graph(self) -> Graph:
        """Search breadth first from the state in which all replicas have started and no message has arrived."""
        start = self._start()
        numbers: dict[State, int] = {start: 0}
        states = [start]
        graph = Graph([])
        for state in states:
            edges: list[Edge] = []
            for action, message, after, reached in self._steps(state):
                if reached or self._is_chosen(after):
                    graph.decisions += 1
                    edges.append(Edge(action, message, None))
                    continue
                shifted, down = self._shifted(after)
                if shifted is None or (shifted not in numbers and len(states) >= self.bound):
                    graph.blocked += 1
                    graph.closed = graph.closed and shifted is None
                    edges.append(Edge(action, message, -1))
                    continue
                if shifted not in numbers:
                    numbers[shifted] = len(states)
                    states.append(shifted)
                edges.append(Edge(action, message, numbers[shifted], down))
            graph.edges.append(edges)
        return graph

    def _start(self) -> State:
        nodes: list[int] = []
        in_flight: tuple[Envelope, ...] = ()
        for me, node in enumerate(self._first):
            if self.subject.needs_request and me >= self.proposers:
                nodes.append(self._intern(node))
                continue
            event = Request(self.commands[me]) if self.subject.needs_request else Start()
            outcome = self._call(node, event)
            nodes.append(outcome.node)
            in_flight = self._sent(me, in_flight, outcome, 0)
        return tuple(nodes), self._canonical(in_flight)

    def _steps(self, state: State) -> Iterator[tuple[Action, Message | None, State, bool]]:
        nodes, in_flight = state
        for index, (source, to, message, first, _) in enumerate(in_flight):
            if self.network == "fifo" and index and in_flight[index - 1][:2] == (source, to):
                continue
            outcome = self._step(nodes[to], Deliver(source, message))
            after = (*nodes[:to], outcome.node, *nodes[to + 1 :])
            rest = self._sent(to, (*in_flight[:index], *in_flight[index + 1 :]), outcome, first)
            yield (
                ("deliver", source, to, type(message).__name__),
                message,
                (after, self._canonical(rest)),
                outcome.reached,
            )
        name = self.subject.timer
        for me in range(self.proposers):
            if name not in self._nodes[nodes[me]].timers or (self.timers == "patient" and self._waits(me, state)):
                continue
            outcome = self._step(nodes[me], Timer(name))
            after = (*nodes[:me], outcome.node, *nodes[me + 1 :])
            yield (
                ("time-out", me, me, name),
                None,
                (after, self._canonical(self._sent(me, in_flight, outcome, 0))),
                outcome.reached,
            )

    def _waits(self, me: int, state: State) -> bool:
        """Whether the patient timer of ``me`` must still wait for a message in flight."""
        node = self._nodes[state[0][me]]
        if SHORT in node.timers or not self.subject.ballot:
            return any((first | second) >> me & 1 for _, _, _, first, second in state[1])
        own = getattr(node.replica, self.subject.ballot)
        return any(
            me in (source, to)
            and (getattr(message, "ballot", None) == own or (to == me and type(message).__name__ == "Nack"))
            for source, to, message, _, _ in state[1]
        )

    def _sent(self, me: int, in_flight: tuple[Envelope, ...], outcome: Outcome, first: int) -> tuple[Envelope, ...]:
        """Return the messages in flight after a step of ``me``.

        ``first`` is the first-wave mask of the ``Envelope`` that this step delivered, or 0 if it delivered none.
        """
        if not self._tracks_round_trips:
            return (*in_flight, *((me, to, message, 0, 0) for to, message in outcome.sent))
        for envelope in in_flight:
            first |= envelope[3]
        in_flight = (*in_flight, *((me, to, message, 0, first) for to, message in outcome.sent))
        if me >= self.proposers or outcome.timer is None:
            return in_flight
        others = ~(1 << me)
        mine = outcome.timer << me
        return tuple((s, to, m, first & others | mine, second & others) for s, to, m, first, second in in_flight)

    def _canonical(self, envelopes: tuple[Envelope, ...]) -> tuple[Envelope, ...]:
        """Put messages in canonical order: send order per FIFO link, or sorted and deduplicated otherwise."""
        if self.network == "fifo":
            return tuple(sorted(envelopes, key=lambda envelope: envelope[:2]))
        unique: dict[tuple[int, int, Message], tuple[int, int]] = {}
        for source, to, message, first, second in envelopes:
            before = unique.get((source, to, message), (0, 0))
            unique[source, to, message] = (before[0] | first, before[1] | second)
        return tuple((*key, *unique[key]) for key in sorted(unique, key=lambda key: (*key[:2], repr(key[2]))))

    def _step_node(self, number: int, event: Input) -> Outcome:
        return self._call(self._nodes[number], event)

    def _call(self, node: _Node, event: Input) -> Outcome:
        """Run one handler and deliver its self-addressed messages. Disks and crashes are not modelled."""
        replica = node.replica.clone()
        timers = node.timers
        sent = []
        reached = False
        changed: bool | None = None
        if isinstance(event, Timer):
            timers = timers - {event.name, SHORT}
            changed = False
        inputs = [event]
        for given in inputs:
            for tag, a, b in step(replica, given):
                if tag in (SEND, BROADCAST, SEND_UNSYNCED, BROADCAST_UNSYNCED):
                    for to in (a,) if tag in (SEND, SEND_UNSYNCED) else a:
                        if to == replica.me:
                            inputs.append(Deliver(to, b))
                        else:
                            sent.append((to, b))
                elif tag in (SET_TIMER, CANCEL_TIMER) and a == self.subject.timer:
                    timers = timers - {a, SHORT}
                    changed = tag == SET_TIMER and b[0] >= self._normal_timeout_ns(replica)
                    if tag == SET_TIMER:
                        timers |= {a} if changed else {a, SHORT}
                else:
                    reached = reached or tag == COMMIT or (tag == NOTE and a == "elected")
        replica.check()
        return Outcome(self._intern(_Node(replica, timers)), tuple(sent), reached, changed)

    def _normal_timeout_ns(self, replica: Replica) -> int:
        """Prefer the replica's effective election timeout, which can differ by replica and is shorter in ticks."""
        if election_ns := getattr(replica, "election_ns", None):
            return int(election_ns[0])
        time_out = getattr(replica.options, self.subject.time_out)
        return ns(time_out[0] if isinstance(time_out, tuple) else time_out)

    def _intern(self, node: _Node) -> int:
        key = (node.replica.me, node.replica.key(), node.timers)
        if key not in self._numbers:
            self._numbers[key] = len(self._nodes)
            self._nodes.append(node)
        return self._numbers[key]

    def _is_chosen(self, state: State) -> bool:
        """Whether a majority last accepted the same ballot."""
        if self.subject.goal != "chosen":
            return False
        replicas: list[Any] = [self._nodes[number].replica for number in state[0]]
        votes = Counter(replica.accepted_ballot for replica in replicas if replica.accepted_ballot[0])
        return any(count > len(replicas) // 2 for count in votes.values())

    def _shifted(self, state: State) -> tuple[State | None, int]:
        """Subtract a constant from all nonzero rounds so that the lowest is 1, and return (new state, constant).

        The new state is None if it is pruned. Nothing is subtracted if ``rounds`` is set or a proposer has no round.
        """
        nodes, in_flight = state
        of_nodes = [self._rounds_of(number) for number in nodes]
        rounds = [round_ for each in of_nodes for round_ in each]
        rounds += [round_ for envelope in in_flight for round_ in self._rounds_of(envelope[2])]
        lowest = min(rounds, default=1)
        highest = max(rounds, default=1)
        if self.rounds is not None:
            return (state if highest <= self.rounds else None), 0
        if not all(of_nodes[: self.proposers]):
            lowest = 1
        if highest - lowest >= self.window:
            return None, 0
        if lowest == 1:
            return state, 0
        down = lowest - 1
        lower = tuple(self._lower(number, down) for number in nodes)
        messages = ((s, to, self._lower_message(m, down), first, second) for s, to, m, first, second in in_flight)
        return (lower, self._canonical(tuple(messages))), down

    def _find_rounds(self, what: int | Message) -> tuple[int, ...]:
        """Return the rounds in a message, or in the node with the given number."""
        value = self._nodes[what].replica if isinstance(what, int) else what
        return tuple(rounds_in(self.subject, value))

    def _shift_message(self, message: Message, down: int) -> Message:
        shifted: Message = shift_rounds(self.subject, message, -down)
        return shifted

    def _lower_node(self, number: int, down: int) -> int:
        node = self._nodes[number]
        return self._intern(_Node(shift_rounds(self.subject, node.replica, -down), node.timers))
