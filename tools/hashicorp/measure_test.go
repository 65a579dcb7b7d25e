package reference

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

var out = flag.String("out", "", "the file for the result; the request is read from standard input")

// request describes one measurement. With a fault it measures downtime, and otherwise latency.
type request struct {
	RTT     [][]float64 `json:"rtt_ms"`
	Timeout float64     `json:"timeout_ms"`
	Rate    float64     `json:"rate"`    // Poisson writes per second and site
	Clients int         `json:"clients"` // closed-loop clients per site
	Seconds float64     `json:"seconds"`
	Fault   string      `json:"fault"` // crash-leader, pause-leader or deaf-leader
	Trials  int         `json:"trials"`
}

type result struct {
	Latencies [][]float64 `json:"latencies_ms"` // by site
	Downtimes []float64   `json:"downtimes_ms"` // by trial
}

const warmup = 3 * time.Second

func duration(ms float64) time.Duration    { return time.Duration(ms * float64(time.Millisecond)) }
func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

func TestMeasure(t *testing.T) {
	if *out == "" {
		t.Skip("run by tools/results/hashicorp.py")
	}
	var asked request
	var found result
	must(json.NewDecoder(os.Stdin).Decode(&asked))
	found.Latencies = make([][]float64, len(asked.RTT))
	for range asked.Trials {
		asked.inCluster(t, func(c *cluster) {
			if asked.Fault == "" {
				asked.addLatencies(c, found.Latencies)
			} else {
				found.Downtimes = append(found.Downtimes, asked.downtime(c))
			}
		})
	}
	text, err := json.Marshal(found)
	must(err)
	must(os.WriteFile(*out, text, 0o644))
}

func (r request) inCluster(t *testing.T, measure func(*cluster)) {
	rtt := make([][]time.Duration, len(r.RTT))
	for from, row := range r.RTT {
		for _, ms := range row {
			rtt[from] = append(rtt[from], duration(ms))
		}
	}
	// The library leaves some futures unanswered at shutdown, which synctest reports by a panic.
	defer func() {
		if problem := recover(); problem != nil && !strings.Contains(fmt.Sprint(problem), "main bubble goroutine has exited") {
			panic(problem)
		}
	}()
	synctest.Test(t, func(*testing.T) {
		c := startCluster(rtt, duration(r.Timeout))
		measure(c)
		c.stop()
	})
}

// load starts the clients. They report each response, one at a time, until the returned function is called.
//
// The gap is the time for which the site has had a write in flight and no response. A lost write stays in flight.
func (r request) load(c *cluster, report func(site int, sent time.Time, gap time.Duration)) (stop func()) {
	var mutex sync.Mutex
	stopped := false
	inFlight := make([]int, len(c.servers))
	gapStart := make([]time.Time, len(c.servers))
	write := func(site int) bool {
		sent := time.Now()
		mutex.Lock()
		if inFlight[site]++; inFlight[site] == 1 {
			gapStart[site] = sent
		}
		mutex.Unlock()
		succeeded := c.write(site)
		mutex.Lock()
		defer mutex.Unlock()
		if succeeded && !stopped {
			report(site, sent, time.Since(gapStart[site]))
			inFlight[site]--
			gapStart[site] = time.Now()
		}
		return succeeded && !stopped
	}
	for site := range c.servers {
		go func() {
			for r.Rate > 0 && c.wait(duration(1000*rand.ExpFloat64()/r.Rate)) {
				go write(site)
			}
		}()
		for range r.Clients {
			go func() {
				for write(site) {
				}
			}()
		}
	}
	return func() {
		mutex.Lock()
		defer mutex.Unlock()
		stopped = true
	}
}

func (r request) addLatencies(c *cluster, samples [][]float64) {
	start := time.Now().Add(warmup)
	time.Sleep(warmup / 2) // the simulator's open loop also starts halfway through the warm-up
	stop := r.load(c, func(site int, sent time.Time, _ time.Duration) {
		if time.Now().After(start) {
			samples[site] = append(samples[site], milliseconds(time.Since(sent)))
		}
	})
	time.Sleep(time.Until(start) + duration(1000*r.Seconds))
	stop()
}

// downtime returns the longest gap at any site but the failed leader's.
func (r request) downtime(c *cluster) float64 {
	timeout := duration(r.Timeout)
	time.Sleep(3*timeout + rand.N(3*timeout)) // until the followers' timers are out of phase
	faultAt := time.Now().Add(warmup)
	recovered := make(chan struct{}, len(c.servers))
	hasRecovered := make([]bool, len(c.servers))
	var longest time.Duration
	stop := r.load(c, func(site int, sent time.Time, gap time.Duration) {
		if site == 0 || hasRecovered[site] {
			return
		}
		if time.Now().After(faultAt) {
			longest = max(longest, gap)
		}
		if sent.After(faultAt) {
			hasRecovered[site] = true
			recovered <- struct{}{}
		}
	})
	time.Sleep(warmup)
	c.endpoints[0].deaf.Store(true)
	c.endpoints[0].mute.Store(r.Fault != "deaf-leader")
	if r.Fault == "crash-leader" {
		close(c.endpoints[0].exited)
	}
	deadline := time.After(100 * timeout)
	for range c.servers[1:] {
		select {
		case <-recovered:
		case <-deadline:
			panic("the cluster did not recover")
		}
	}
	stop()
	return milliseconds(longest)
}
