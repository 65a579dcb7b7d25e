"""Keeps every message of a random run, so that it can be delivered again in a later episode (message exchange)."""

from collections.abc import Mapping
from typing import Any, Final

from consensus_bench.checking.harness.world import Packet
from consensus_bench.contract import Ballot, Message, ReplicaId, View

_NO_BALLOT: Final = (0, 0)


class MessageArchive:
    """The messages sent so far, with queries for those that are most likely to expose a bug."""

    def __init__(self, size: int) -> None:
        self.episode = 0
        self.sent: list[dict[type, dict[int, list[Packet]]]] = [{} for _ in range(size)]
        """Messages by receiver, type and episode."""
        self._by_subject: list[dict[Any, dict[Packet, None]]] = [{} for _ in range(size)]
        self._last_restart = [-1] * size
        self.indexes_subjects = False
        """Whether ``add`` maintains the index for ``of_earlier_attempts``."""

    def add(self, packet: Packet) -> None:
        """Store a message of the current episode."""
        _, to, message = packet
        self.sent[to].setdefault(type(message), {}).setdefault(self.episode, []).append(packet)
        if self.indexes_subjects and ballot_of(message) != _NO_BALLOT:
            self._by_subject[to].setdefault(_subject(message), {})[packet] = None

    def restarted(self, me: ReplicaId) -> None:
        """Record that ``me`` restarted in the current episode."""
        self._last_restart[me] = self.episode

    def of_episode(self, to: ReplicaId, kind: type, episode: int) -> list[Packet]:
        """Return the messages of one type that were sent to a replica in ``episode``."""
        return self.sent[to].get(kind, {}).get(episode, [])

    def below_ballot(self, to: ReplicaId, ballot: Ballot) -> list[Packet]:
        """Return the distinct messages that were sent to replica ``to`` with a ballot below ``ballot``."""
        packets = (packet for episodes in self.sent[to].values() for packets in episodes.values() for packet in packets)
        return list(dict.fromkeys(packet for packet in packets if ballot_of(packet[2]) < ballot))

    def of_earlier_attempts(self, to: ReplicaId, message: Message) -> list[Packet]:
        """Return the distinct messages that were sent to replica ``to`` about the same instance as ``message``, at a
        lower ballot. If it names no instance, return those of its type."""
        subject = _subject(message)
        ballot = ballot_of(message)
        return [packet for packet in self._by_subject[to].get(subject, ()) if ballot_of(packet[2]) < ballot]

    def before_restart(self, to: ReplicaId) -> dict[type, list[Packet]]:
        """Return, by type, the messages sent to replica ``to`` up to and including the episode in which it or the
        sender last restarted."""
        restart = self._last_restart
        found = dict[type, list[Packet]]()
        for kind, episodes in self.sent[to].items():
            for episode, packets in episodes.items():
                if old := [packet for packet in packets if episode <= max(restart[to], restart[packet[0]])]:
                    found.setdefault(kind, []).extend(old)
        return found

    def from_deposed_leaders(self, views: Mapping[ReplicaId, View]) -> dict[tuple[ReplicaId, type], list[Packet]]:
        """Return, by receiver and type, the messages from replicas that consider themselves leader although the
        receiver is at a higher ballot."""
        ballots = {me: view.ballot for me, view in views.items() if view.leader == me}
        found = dict[tuple[ReplicaId, type], list[Packet]]()
        for to, view in views.items():
            deposed = {me for me, ballot in ballots.items() if ballot < view.ballot}
            if not deposed:
                continue
            for kind, episodes in self.sent[to].items():
                if old := [packet for packets in episodes.values() for packet in packets if packet[0] in deposed]:
                    found[to, kind] = old
        return found


def _subject(message: Message) -> Any:
    """Return the instance that ``message`` is about or, if it names none, the type of the message."""
    return getattr(message, "instance", None) or type(message)


def ballot_of(message: Message) -> Ballot:
    """Return the ballot or Raft term of ``message``, or (0, 0) if it has neither."""
    ballot: Ballot = getattr(message, "ballot", None) or (getattr(message, "term", 0), 0)
    return ballot
