"""A minimal Raft as a host (docs/guide/hosts.md). It uses only the standard library, as a model for other languages."""

import json
import sys

DESCRIPTION = {
    "protocol": 1,
    "library": "example-raft",
    "version": "1.0",
    "messages": ["Vote", "Voted", "Append", "Appended", "Forward"],
    "forwards": ["Forward"],
    "adopts": "log",
    "options": {"max_entries": {"default": 256, "minimum": 1, "about": "The most entries in one message."}},
}


class Node:
    """One replica. Each request has a method of its name, and each message type an ``on_`` method."""

    def __init__(self, start):
        self.me, self.size, self.config = start["me"], start["size"], start
        self.peers = [peer for peer in range(self.size) if peer != self.me]
        self.term, self.vote = json.loads(start["state"] or "[0, null]")
        self.log = [[0, ""]] + [[entry["term"], entry["data"]] for entry in start["log"]]  # positions start at 1
        self.committed, self.leader, self.votes, self.ticks = 0, -1, set(), 0
        self.next, self.match, self.syncs, self.held = {}, {}, [], []

    def handle(self, request):
        self.effects, self.seed = [], request["seed"]
        getattr(self, request["op"])(request)
        if self.held and self.leader >= 0:
            payloads, self.held = self.held, []
            if self.leader == self.me:
                self.extend(payloads)
            else:
                self.send(self.leader, "Forward", payloads, payloads=payloads)
        return self.effects

    def send(self, to, kind, *fields, payloads=(), synced=True):
        body = json.dumps([kind, self.term, *fields])
        self.effects.append(["send", to, kind, self.term, 8 + 8 * len(fields), body, payloads, synced])

    def save(self, term, vote):
        self.term, self.vote = term, vote
        self.effects.append(["state", term, 0, json.dumps([term, vote])])

    def follow(self, leader):
        self.votes = set()
        if leader != self.leader:
            self.leader = leader
            self.effects.append(["leader", leader])

    def reset_timeout(self):
        self.ticks = self.config["election_ticks"] + self.seed % self.config["election_ticks"]

    def start(self, request):
        self.reset_timeout()
        if self.config["campaign"]:
            self.campaign()

    def tick(self, request):
        self.ticks -= 1
        if self.ticks <= 0 and self.leader == self.me:
            self.ticks = self.config["heartbeat_ticks"]
            for peer in self.peers:
                self.replicate(peer)
        elif self.ticks <= 0:
            self.effects.append(["note", "suspected"])
            self.campaign()

    def propose(self, request):
        self.held.append(request["payload"])

    def durable(self, request):
        term, last = self.syncs.pop(0)
        self.on_appended(self.me, term, True, last)

    def message(self, request):
        kind, term, *fields = json.loads(request["body"])
        if term > self.term:
            if self.leader == self.me:
                self.reset_timeout()
            self.save(term, None)
            self.follow(-1)
        getattr(self, f"on_{kind.lower()}")(request["from"], term, *fields)

    def campaign(self):
        self.reset_timeout()
        self.follow(-1)
        self.save(self.term + 1, self.me)
        self.votes = {self.me}
        for peer in self.peers:
            self.send(peer, "Vote", [self.log[-1][0], len(self.log)])

    def on_vote(self, source, term, last):
        if term == self.term and self.vote in (None, source) and last >= [self.log[-1][0], len(self.log)]:
            self.save(term, source)
            self.reset_timeout()
            self.send(source, "Voted")

    def on_voted(self, source, term):
        if term == self.term and self.votes:
            self.votes.add(source)
            if len(self.votes) > self.size // 2:
                self.follow(self.me)
                self.ticks = self.config["heartbeat_ticks"]
                self.next, self.match = dict.fromkeys(self.peers, len(self.log)), dict.fromkeys(range(self.size), 0)
                self.extend([""])

    def on_forward(self, source, term, payloads):
        self.held += payloads

    def extend(self, payloads):
        entries = [[self.term, payload] for payload in payloads]
        self.effects += [["append", len(self.log), entries], ["sync"]]
        self.log += entries
        self.syncs.append((self.term, len(self.log) - 1))
        for peer in self.peers:
            self.replicate(peer)

    def replicate(self, peer):
        first = self.next[peer]
        entries = self.log[first : first + self.config["options"]["max_entries"]]
        self.next[peer] += len(entries)
        fields = first, self.log[first - 1][0], entries, self.committed
        self.send(peer, "Append", *fields, payloads=[payload for _, payload in entries], synced=False)

    def on_append(self, source, term, first, previous_term, entries, committed):
        if term == self.term:
            self.follow(source)
            self.reset_timeout()
        if term == self.term and first <= self.committed:
            self.send(source, "Appended", True, self.committed)
        elif term < self.term or first > len(self.log) or self.log[first - 1][0] != previous_term:
            self.send(source, "Appended", False, self.committed)
        else:
            if self.log[first : first + len(entries)] != entries:
                self.log[first:] = entries
                self.effects.append(["append", first, entries])
            self.send(source, "Appended", True, first + len(entries) - 1)
            self.commit(min(committed, first + len(entries) - 1))

    def on_appended(self, source, term, success, position):
        if term != self.term or self.leader != self.me:
            return
        self.match[source] = max(self.match[source], position)
        if source != self.me:
            self.next[source] = max(self.next[source], position + 1) if success else position + 1
        majority = sorted(self.match.values())[(self.size - 1) // 2]
        if self.log[majority][0] == self.term:
            self.commit(majority)

    def commit(self, position):
        if position > self.committed:
            self.effects.append(["commit", self.committed + 1, self.log[self.committed + 1 : position + 1]])
            self.committed = position


def serve(node_type=Node, description=DESCRIPTION):
    nodes = {}
    for line in sys.stdin:
        request = json.loads(line)
        for number in request.get("drop", ()):
            del nodes[number]
        if request["op"] == "start":
            nodes[request["node"]] = node_type(request["start"])
        reply = description if request["op"] == "hello" else nodes[request["node"]].handle(request)
        print(json.dumps(reply), flush=True)


if __name__ == "__main__":
    serve()
