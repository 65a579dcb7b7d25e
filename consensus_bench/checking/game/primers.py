"""What the page tells a reader about each protocol, and about the messages and timers that a lecture leaves out."""

from typing import Final

import msgspec

from consensus_bench.checking.attacks.paxos import PAXOS, PAXOS_IN_SHORT


class Primer(msgspec.Struct, frozen=True):
    """The introduction to one protocol. ``terms`` explains the words that appear on the board."""

    title: str
    text: str
    terms: dict[str, str]


_LEADER_TIMEOUTS: Final = {
    "election timeout": "The replica tries to become the leader.",
    "heartbeat timeout": "The leader tells the others that it is alive, and what is committed.",
    "retry timeout": "The replica sends again what has had no reply.",
}
_FORWARD: Final = "Passes a client's request on to the leader."

PRIMERS: Final = {
    PAXOS: Primer(
        "Paxos in short",
        PAXOS_IN_SHORT,
        {
            "commit": "A replica learns that a value is chosen, and executes it. Its log has room for this one value.",
            "Nack": "Rejects a Prepare or Accept, because the sender has promised a higher ballot.",
            "Decided": "Announces a commit. A replica that has committed sends it in place of any further Promise.",
            "retry timeout": "A proposer starts again with a higher ballot. Any other replica sends Query.",
            "Query": "Asks whether a value is committed.",
        },
    ),
    "multi-paxos": Primer(
        "Multi-Paxos in short",
        "Paxos chooses a value for each slot of a log. A replica becomes the leader by running phase 1 (Prepare, "
        "Promise) once for all slots. It proposes again the highest-ballot value that the promises report for each "
        "slot. Then each request needs only phase 2 (Accept, Accepted), in the next free slot.",
        {
            **_LEADER_TIMEOUTS,
            "Nack": "Rejects a message, because the sender has promised a higher ballot.",
            "Forward": _FORWARD,
            "Fetch, Chosen": "A replica that lags asks for chosen values, and gets them.",
        },
    ),
    "raft": Primer(
        "Raft in short",
        "A candidate starts a new term, and becomes its leader with the votes of a majority (RequestVote, Vote). A "
        "replica votes once per term, and not for a candidate whose log ends in an earlier term than its own, or in "
        "the same term but is shorter. The leader appends a no-op and then each request, and copies its log to the "
        "others (AppendEntries, Appended). It commits an entry of its own term once a majority stores it, and with "
        "it all earlier entries.",
        {
            **_LEADER_TIMEOUTS,
            "Conflict": "The follower lacks the entry before the new ones, so the leader goes further back.",
            "Refused": "Rejects an AppendEntries of an earlier term.",
            "Forward": _FORWARD,
        },
    ),
    "epaxos": Primer(
        "EPaxos in short",
        "There is no leader. A replica puts a request into its own next instance, written replica.number, and sends "
        "PreAccept with the conflicting instances that it knows, its dependencies. If a fast quorum adds none "
        "(PreAcceptOk), it commits. Otherwise (PreAcceptReply) a majority must first accept the union (Accept, "
        "AcceptOk). Replicas execute committed instances in the order of their dependencies.",
        {
            "tick timeout": "The replica sends its heartbeat, Executed, and repeats what has had no reply.",
            "sweep timeout": "The replica looks for silent peers, and takes over their instances with Recover.",
            "Fetch, Committed": "A replica that lags asks for committed instances, and gets them.",
        },
    ),
}
