package reference

import (
	"errors"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

const (
	fsync            = time.Millisecond
	valueBytes       = 16
	transportTimeout = 10 * time.Second
)

// cluster has one server per site. Server 0 is the first leader.
type cluster struct {
	*network
	servers []*server
}

type server struct {
	*raft.Raft
	transport *raft.NetworkTransport
	mutex     sync.Mutex
	changed   chan struct{} // closed and replaced when the known leader changes
}

// disk is a log whose writes take one fsync.
type disk struct{ *raft.InmemStore }

func (d disk) StoreLog(entry *raft.Log) error { return d.StoreLogs([]*raft.Log{entry}) }

func (d disk) StoreLogs(entries []*raft.Log) error {
	time.Sleep(fsync)
	return d.InmemStore.StoreLogs(entries)
}

type emptyMachine struct{}

func (emptyMachine) Apply(*raft.Log) any                 { return nil }
func (emptyMachine) Restore(io.ReadCloser) error         { return nil }
func (emptyMachine) Snapshot() (raft.FSMSnapshot, error) { return nil, errors.ErrUnsupported }

func must(err error) {
	if err != nil {
		panic(err)
	}
}

// startCluster keeps the library's defaults, but scales its three timeouts as Consul's raft_multiplier does.
func startCluster(rtt [][]time.Duration, timeout time.Duration) *cluster {
	c := &cluster{network: newNetwork(rtt)}
	var members raft.Configuration
	for id := range rtt {
		name := address(id).String()
		members.Servers = append(members.Servers, raft.Server{ID: raft.ServerID(name), Address: raft.ServerAddress(name)})
	}
	for id, stream := range c.endpoints {
		config := raft.DefaultConfig()
		config.LocalID, config.Logger = members.Servers[id].ID, hclog.NewNullLogger()
		config.HeartbeatTimeout, config.ElectionTimeout, config.LeaderLeaseTimeout = timeout, timeout, timeout/2
		config.SnapshotInterval, config.NoLegacyTelemetry = 24*time.Hour, true
		s := &server{changed: make(chan struct{})}
		s.transport = raft.NewNetworkTransportWithLogger(stream, 3, transportTimeout, config.Logger)
		store := disk{raft.NewInmemStore()}
		var err error
		s.Raft, err = raft.NewRaft(config, emptyMachine{}, store, store, raft.NewDiscardSnapshotStore(), s.transport)
		must(err)
		s.RegisterObserver(raft.NewObserver(nil, false, s.observe))
		c.servers = append(c.servers, s)
	}
	// The others do not campaign until they have learned the configuration, so server 0 wins.
	must(c.servers[0].BootstrapCluster(members).Error())
	<-c.servers[0].LeaderCh()
	return c
}

func (s *server) observe(event *raft.Observation) bool {
	if _, ok := event.Data.(raft.LeaderObservation); ok {
		s.mutex.Lock()
		defer s.mutex.Unlock()
		close(s.changed)
		s.changed = make(chan struct{})
	}
	return false
}

func (c *cluster) stop() {
	for _, s := range c.servers {
		s.Shutdown()
		s.transport.Close()
	}
	close(c.done)
	time.Sleep(time.Minute) // lets the library's timers expire
}

// write waits until the site's server knows a leader, and forwards one write to it. It does not retry.
func (c *cluster) write(site int) bool {
	s := c.servers[site]
	for {
		s.mutex.Lock()
		changed := s.changed
		s.mutex.Unlock()
		if known, _ := s.LeaderWithID(); known != "" {
			leader := idOf(known)
			return c.travel(site, leader) &&
				c.servers[leader].Apply(make([]byte, valueBytes), 0).Error() == nil &&
				c.travel(leader, site)
		}
		select {
		case <-changed:
		case <-c.done:
			return false
		}
	}
}
