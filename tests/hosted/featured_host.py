"""The guide's example host with every optional feature, so that the adapter can be tested without Go and Rust."""

import sys
from pathlib import Path

sys.path.append(str(Path(__file__).parents[2] / "docs" / "examples"))

from raft_host import DESCRIPTION, Node, serve


class Featured(Node):
    def __init__(self, start):
        super().__init__(start)
        self.base, self.data = start["snapshot"]["index"], start["snapshot"]["data"]
        self.log[1:1] = [[start["snapshot"]["term"], ""]] * self.base
        self.committed, self.reads = self.base, []

    def transfer(self, request):
        self.send(request["to"], "Campaign")
        self.follow(-1)
        self.reset_timeout()

    def on_campaign(self, source, term):
        if term == self.term and self.leader != self.me:
            self.campaign()

    def read(self, request):
        if self.leader >= 0:
            self.send(self.leader, "Read", request["name"])

    def on_read(self, source, term, name):
        """The read index is that of a new no-op, once this leader has committed it."""
        if self.leader == self.me:
            self.reads.append((self.term, len(self.log), source, name))
            self.extend([""])

    def on_index(self, source, term, name, position):
        self.effects.append(["readable", name, position])

    def commit(self, position):
        super().commit(position)
        for term, index, source, name in self.reads:
            if term == self.term and index <= position:
                self.send(source, "Index", name, index)
        self.reads = [read for read in self.reads if read[1] > position]

    def snapshot(self, request):
        if request["position"] > self.base:
            self.base, self.data = request["position"], request["data"]
            self.effects.append(["compact", self.base, self.log[self.base][0], self.data])

    def replicate(self, peer):
        if self.next[peer] <= self.base:
            self.send(peer, "Snap", self.base, self.log[self.base][0], self.data)
            self.next[peer] = self.base + 1
        super().replicate(peer)

    def on_snap(self, source, term, position, last_term, data):
        held = position < len(self.log) and self.log[position][0] == last_term
        if term == self.term and position > self.committed and not held:
            self.log, self.base, self.committed, self.data = (
                [[last_term, ""]] * (position + 1),
                position,
                position,
                data,
            )
            self.effects += [["install", position, last_term, data], ["note", "installed"]]


messages = [*DESCRIPTION["messages"], "Campaign", "Read", "Index", "Snap"]
FEATURED = DESCRIPTION | {"messages": messages, "features": ["reads", "snapshots", "transfer"]}
if __name__ == "__main__":
    serve(Featured, FEATURED)
