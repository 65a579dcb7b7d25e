// Package reference measures the unmodified hashicorp/raft, with its own NetworkTransport, on an emulated network.
//
// It runs in virtual time (testing/synctest), so it is built as a test binary.
// docs/internals/validation.md describes it.
package reference

import (
	"errors"
	"net"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// network connects endpoints by in-memory streams with a fixed delay and unlimited bandwidth.
type network struct {
	rtt       [][]time.Duration
	endpoints []*endpoint
	done      chan struct{}
}

// endpoint is one server's raft.StreamLayer.
type endpoint struct {
	network  *network
	id       int
	incoming chan net.Conn
	deaf     atomic.Bool
	mute     atomic.Bool
	exited   chan struct{}
}

type address int

func (a address) Network() string { return "emulated" }
func (a address) String() string  { return string(rune('a' + a)) }

func idOf(server raft.ServerAddress) int { return int(server[0] - 'a') }

func newNetwork(rtt [][]time.Duration) *network {
	n := &network{rtt: rtt, done: make(chan struct{})}
	for id := range rtt {
		n.endpoints = append(n.endpoints, &endpoint{
			network: n, id: id, incoming: make(chan net.Conn), exited: make(chan struct{}),
		})
	}
	return n
}

// wait sleeps, and returns false if the network is shut down meanwhile.
func (n *network) wait(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-n.done:
		return false
	}
}

// travel waits for one message to cross a link, and returns whether it arrived.
func (n *network) travel(from, to int) bool {
	if from == to {
		return true
	}
	return !n.endpoints[from].mute.Load() && n.wait(n.rtt[from][to]/2) && !n.endpoints[to].deaf.Load()
}

// relay copies one direction of a connection, and then closes its far end.
func (n *network) relay(source, sink net.Conn, from, to *endpoint) {
	type segment struct {
		due  time.Time
		data []byte
	}
	delay := n.rtt[from.id][to.id] / 2
	segments := make(chan segment, 256)
	go func() {
		defer close(segments)
		buffer := make([]byte, 8192)
		for {
			size, err := source.Read(buffer)
			if err != nil {
				return
			}
			if !from.mute.Load() {
				segments <- segment{time.Now().Add(delay), append([]byte(nil), buffer[:size]...)}
			}
		}
	}()
	for next := range segments {
		if n.wait(time.Until(next.due)) && !to.deaf.Load() {
			sink.Write(next.data)
		}
	}
	n.wait(delay)
	if !to.deaf.Load() && (!from.mute.Load() || from.hasExited()) {
		sink.Close()
	}
}

func (e *endpoint) hasExited() bool {
	select {
	case <-e.exited:
		return true
	default:
		return false
	}
}

// Dial takes one round trip, like TCP without TLS.
func (e *endpoint) Dial(server raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	n := e.network
	peer := n.endpoints[idOf(server)]
	if !n.travel(e.id, peer.id) || !n.travel(peer.id, e.id) {
		if !peer.hasExited() {
			n.wait(timeout)
		}
		return nil, errors.New("no connection")
	}
	client, near := net.Pipe()
	far, accepted := net.Pipe()
	go n.relay(near, far, e, peer)
	go n.relay(far, near, peer, e)
	go func() {
		select {
		case <-e.exited:
			near.Close()
		case <-peer.exited:
			far.Close()
		case <-n.done:
		}
		<-n.done
		near.Close()
		far.Close()
	}()
	select {
	case peer.incoming <- accepted:
	case <-n.done:
	}
	return client, nil
}

func (e *endpoint) Accept() (net.Conn, error) {
	select {
	case connection := <-e.incoming:
		return connection, nil
	case <-e.network.done:
		return nil, net.ErrClosed
	}
}

func (e *endpoint) Addr() net.Addr { return address(e.id) }
func (e *endpoint) Close() error   { return nil }
