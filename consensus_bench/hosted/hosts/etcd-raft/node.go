package main

import (
	"fmt"
	"io"
	"log"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// node is one replica: a RawNode, and the state of the loop that drives it.
type node struct {
	raw                *raft.RawNode
	log                *store
	id                 uint64
	async, leads       bool
	waiting            *raft.Ready // the Ready whose writes are not durable yet
	snapshot           *record     // a local snapshot that waits for that Ready
	proposals          []string    // held back while there is no leader, as raft.Node does
	term, vote, commit uint64
	compacted          uint64
}

// step passes one request to the library.
func (n *node) step(in *request) {
	switch in.Op {
	case "tick":
		n.raw.Tick()
	case "propose":
		n.proposals = append(n.proposals, in.Payload)
	case "message":
		_ = n.raw.Step(decode(in.Body)) // an error means that a proposal was dropped; its client retries
	case "durable":
		n.raw.Advance(*n.waiting)
		n.waiting = nil
	case "read":
		n.raw.ReadIndex([]byte(in.Name))
	case "transfer":
		n.raw.TransferLeader(in.To + 1)
	case "snapshot":
		n.snapshot = &record{Index: in.Position, Data: in.Data}
	case "snapshot_status": // without this report, a lost snapshot would stop replication to its receiver
		status := raft.SnapshotFailure
		if in.Delivered {
			status = raft.SnapshotFinish
		}
		n.raw.ReportSnapshot(in.To+1, status)
	}
	n.drain()
}

// start creates a node from its disk. The library numbers replicas from 1.
func start(s *startup) *node {
	n := &node{id: uint64(s.Me + 1), async: s.Options.AsyncWrites, compacted: s.Snapshot.Index}
	if s.State != "" {
		_, err := fmt.Sscan(s.State, &n.term, &n.vote, &n.commit)
		must(err)
	}
	n.commit = max(n.commit, s.Snapshot.Index)
	voters := make([]uint64, s.Size)
	for i := range voters {
		voters[i] = uint64(i + 1)
	}
	n.log = newStore(voters, n.term, n.vote, n.commit, s.Snapshot, s.Log)
	raw, err := raft.NewRawNode(&raft.Config{
		ID: n.id, ElectionTick: s.ElectionTicks, HeartbeatTick: s.HeartbeatTicks, Storage: n.log,
		Applied: s.Snapshot.Index, MaxSizePerMsg: 1 << 20, MaxInflightMsgs: s.Options.MaxInflight,
		PreVote: s.Options.PreVote, CheckQuorum: s.Options.CheckQuorum, AsyncStorageWrites: n.async,
		Logger: &raft.DefaultLogger{Logger: log.New(io.Discard, "", 0)},
	})
	must(err)
	n.raw = raw
	if s.Campaign {
		must(raw.Campaign())
	}
	return n
}

// drain does all the work that does not wait for a leader or the disk.
func (n *node) drain() {
	if len(n.proposals) > 0 && n.raw.BasicStatus().Lead != raft.None {
		for _, payload := range n.proposals {
			_ = n.raw.Propose([]byte(payload))
		}
		n.proposals = nil
	}
	if s := n.snapshot; s != nil && n.waiting == nil {
		if n.snapshot = nil; s.Index > n.compacted {
			term, err := n.log.Term(s.Index)
			must(err)
			_, err = n.log.CreateSnapshot(s.Index, &pb.ConfState{Voters: n.log.voters}, []byte(s.Data))
			must(err)
			must(n.log.Compact(s.Index))
			n.compacted = s.Index
			emit("compact", s.Index, term, s.Data)
		}
	}
	for n.waiting == nil && n.raw.HasReady() {
		n.handle(n.raw.Ready())
	}
}

// handle follows etcd's server loop, which takes no new Ready during an fsync, or else AsyncStorageWrites.
func (n *node) handle(rd raft.Ready) {
	if soft := rd.SoftState; soft != nil {
		campaigns := soft.RaftState == raft.StatePreCandidate || soft.RaftState == raft.StateCandidate
		if campaigns || n.leads && soft.Lead == raft.None {
			emit("note", "suspected")
		}
		n.leads = soft.RaftState == raft.StateLeader
		emit("leader", int64(soft.Lead)-1)
	}
	if !raft.IsEmptyHardState(rd.HardState) {
		n.term, n.vote, n.commit = hardState(rd)
	}
	early := n.async || n.leads
	if early {
		n.send(rd.Messages, false)
	}
	installs := !raft.IsEmptySnap(rd.Snapshot)
	committed, entries := records(rd.CommittedEntries), records(rd.Entries)
	overlap := installs || len(committed) > 0 && len(entries) > 0 && committed[len(committed)-1].Index >= entries[0].Index
	if !overlap {
		emitRecords("commit", committed)
	}
	if installs {
		must(n.log.ApplySnapshot(rd.Snapshot))
		s := snapshotOf(rd)
		n.compacted = s.Index
		emit("install", s.Index, s.Term, s.Data)
	}
	must(n.log.Append(rd.Entries))
	emitRecords("append", entries)
	writes := rd.MustSync || installs
	if writes { // a new commit index alone is not worth an fsync, and is saved with the next write
		emit("state", n.term, 0, fmt.Sprint(n.term, n.vote, n.commit))
	}
	if overlap {
		emitRecords("commit", committed)
	}
	if !early {
		n.send(rd.Messages, true)
	}
	for _, read := range rd.ReadStates {
		emit("readable", string(read.RequestCtx), read.Index)
	}
	switch {
	case n.async:
		for _, m := range rd.Messages {
			if kind, _, _ := header(m); kind == pb.MsgStorageAppend {
				n.send(m.Responses, true)
			} else if kind == pb.MsgStorageApply {
				must(n.raw.Step(m.Responses[0]))
			}
		}
	case writes:
		n.waiting = &rd
		emit("sync")
	default:
		n.raw.Advance(rd)
	}
}

func (n *node) send(messages []message, synced bool) {
	for _, m := range messages {
		kind, to, term := header(m)
		if raft.IsLocalMsgTarget(to) {
			continue
		}
		body, payloads := encode(m), []string{}
		size := len(body)
		if kind == pb.MsgApp || kind == pb.MsgProp {
			for _, e := range records(m.Entries) {
				payloads, size = append(payloads, e.Data), size-len(e.Data)
			}
		}
		emit("send", to-1, kind.String(), term, size, body, payloads, synced)
	}
}

func emitRecords(effect string, entries []record) {
	if len(entries) > 0 {
		rows := make([][2]any, len(entries))
		for i, e := range entries {
			rows[i] = [2]any{e.Term, e.Data}
		}
		emit(effect, entries[0].Index, rows)
	}
}
