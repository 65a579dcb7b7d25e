//go:build gogo

// The message types before release 3.7, whose fields are values.

package main

import (
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

type message = pb.Message

type store struct {
	*raft.MemoryStorage
	voters []uint64
	hard   pb.HardState
}

func (s *store) InitialState() (pb.HardState, pb.ConfState, error) {
	return s.hard, pb.ConfState{Voters: s.voters}, nil
}

func newStore(voters []uint64, term, vote, commit uint64, snap record, log []record) *store {
	s := &store{raft.NewMemoryStorage(), voters, pb.HardState{Term: term, Vote: vote, Commit: commit}}
	if snap.Index > 0 {
		meta := pb.SnapshotMetadata{Index: snap.Index, Term: snap.Term, ConfState: pb.ConfState{Voters: voters}}
		must(s.ApplySnapshot(pb.Snapshot{Data: []byte(snap.Data), Metadata: meta}))
	}
	for _, e := range log {
		must(s.Append([]pb.Entry{{Index: e.Index, Term: e.Term, Data: []byte(e.Data)}}))
	}
	return s
}

func records(entries []pb.Entry) (out []record) {
	for _, e := range entries {
		out = append(out, record{e.Index, e.Term, string(e.Data)})
	}
	return out
}

func header(m message) (pb.MessageType, uint64, uint64) { return m.Type, m.To, m.Term }

func hardState(rd raft.Ready) (uint64, uint64, uint64) { return rd.Term, rd.Vote, rd.Commit }

func snapshotOf(rd raft.Ready) record {
	return record{rd.Snapshot.Metadata.Index, rd.Snapshot.Metadata.Term, string(rd.Snapshot.Data)}
}

func encode(m message) []byte {
	body, err := m.Marshal()
	must(err)
	return body
}

func decode(body []byte) (m message) {
	must(m.Unmarshal(body))
	return m
}
