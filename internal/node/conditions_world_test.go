package node

import (
	"bytes"
	"fmt"
	"hash/fnv"
	"net"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/rollcall/rollcall/gossip/gossiptest"
)

// conditions are the surroundings of a cluster in virtual time. All methods accept nil.
type conditions struct {
	roundTrip time.Duration // between any two hosts, the clients' included
	sync      time.Duration
	pauses    bool   // each node is paused for half of every pausePeriod
	seed      uint64 // decides when in that period
}

const pausePeriod = 400 * time.Millisecond

func (c conditions) String() string {
	return fmt.Sprintf("rtt=%d,sync=%d,pauses=%t", c.roundTrip.Milliseconds(), c.sync.Milliseconds(), c.pauses)
}

// apply must be called before the first node starts.
func (c conditions) apply(to *cluster) {
	to.conditions = &c
	to.peers.SetLatency(c.latency)
}

// runsAt returns the first time from t on at which a host is not paused.
func (c *conditions) runsAt(host string, t time.Time) time.Time {
	if c == nil || !c.pauses || host == clientHost {
		return t
	}
	phase := fnv.New32a()
	fmt.Fprint(phase, host, c.seed)
	into := (time.Duration(t.UnixNano()) + time.Duration(phase.Sum32())*time.Millisecond) % pausePeriod
	return t.Add(max(0, pausePeriod/2-into))
}

func (c *conditions) awaitRunning(host string) {
	if wait := time.Until(c.runsAt(host, time.Now())); wait > 0 {
		sleep(wait)
	}
}

// latency includes the pauses: a paused host neither sends nor receives.
func (c *conditions) latency(from, to string) time.Duration {
	return time.Until(c.runsAt(to, c.runsAt(from, time.Now()).Add(c.roundTrip/2)))
}

func (c *conditions) delayGossip(host string, t *gossiptest.MemoryTransport) memberlist.NodeAwareTransport {
	if c == nil {
		return t
	}
	return delayedGossip{t, c, host}
}

type delayedGossip struct {
	*gossiptest.MemoryTransport
	conditions *conditions
	host       string
}

func (g delayedGossip) latencyTo(addr string) time.Duration {
	host, _, _ := net.SplitHostPort(addr)
	return g.conditions.latency(g.host, host)
}

func (g delayedGossip) WriteTo(b []byte, addr string) (time.Time, error) {
	b = bytes.Clone(b)
	time.AfterFunc(g.latencyTo(addr), func() { _, _ = g.MemoryTransport.WriteTo(b, addr) })
	return time.Now(), nil
}

func (g delayedGossip) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	return g.WriteTo(b, a.Addr)
}

// DialTimeout takes two round trips: those of the connection and of its only exchange.
func (g delayedGossip) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	for range 4 {
		sleep(g.latencyTo(addr))
	}
	return g.MemoryTransport.DialTimeout(addr, timeout)
}

func (g delayedGossip) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return g.DialTimeout(a.Addr, timeout)
}
