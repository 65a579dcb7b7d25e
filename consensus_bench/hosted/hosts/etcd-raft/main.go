// A host for go.etcd.io/raft/v3. It turns requests into RawNode calls, and each Ready into effects.
// docs/internals/host-protocol.md describes its interface.
package main

import (
	"bufio"
	crand "crypto/rand"
	_ "embed"
	"encoding/json"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
)

//go:embed host.json
var description json.RawMessage

// record is a log entry or a snapshot.
type record struct {
	Index, Term uint64
	Data        string
}

type startup struct {
	Me, Size       int
	ElectionTicks  int `json:"election_ticks"`
	HeartbeatTicks int `json:"heartbeat_ticks"`
	Campaign       bool
	State          string
	Snapshot       record
	Log            []record
	Options        struct {
		PreVote     bool `json:"pre_vote"`
		CheckQuorum bool `json:"check_quorum"`
		AsyncWrites bool `json:"async_writes"`
		MaxInflight int  `json:"max_inflight"`
	}
}

type request struct {
	Op        string   `json:"op"`
	Node      uint64   `json:"node"`
	Seed      uint64   `json:"seed"`
	From      uint64   `json:"from"`
	Body      []byte   `json:"body"` // base64 in JSON
	Payload   string   `json:"payload"`
	Name      string   `json:"name"`
	Position  uint64   `json:"position"`
	Data      string   `json:"data"`
	To        uint64   `json:"to"`
	Delivered bool     `json:"delivered"`
	Drop      []uint64 `json:"drop"`
	Start     *startup `json:"start"`
}

// seeded replaces crypto/rand.Reader, from which the library draws its election timeouts. It is SplitMix64.
type seeded struct{ state uint64 }

func (s *seeded) Read(out []byte) (int, error) {
	for i := range out {
		s.state += 0x9e3779b97f4a7c15
		z := (s.state ^ s.state>>30) * 0xbf58476d1ce4e5b9
		z = (z ^ z>>27) * 0x94d049bb133111eb
		out[i] = byte((z ^ z>>31) >> 24)
	}
	return len(out), nil
}

var (
	random  = &seeded{}
	nodes   = map[uint64]*node{}
	effects [][]any
)

func init() { crand.Reader = random }

func emit(effect ...any) { effects = append(effects, effect) }

func must(err error) {
	if err != nil {
		panic(err)
	}
}

// call handles one line of input and returns the reply. A panic of the library becomes an "error" effect.
func call(line []byte) (reply any) {
	defer func() {
		if problem := recover(); problem != nil {
			reply = [][]any{{"error", fmt.Sprint(problem)}}
		}
	}()
	var in request
	must(json.Unmarshal(line, &in))
	if in.Op == "hello" {
		return description
	}
	for _, id := range in.Drop {
		delete(nodes, id)
	}
	effects, random.state = [][]any{}, in.Seed
	if in.Op == "start" {
		nodes[in.Node] = start(in.Start)
	}
	nodes[in.Node].step(&in)
	return effects
}

func main() {
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(400)
	in, out := bufio.NewReaderSize(os.Stdin, 1<<16), json.NewEncoder(os.Stdout)
	for {
		line, err := in.ReadBytes('\n')
		if err != nil || out.Encode(call(line)) != nil {
			return
		}
	}
}
