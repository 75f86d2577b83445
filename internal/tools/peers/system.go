package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rollcall/rollcall/internal/loadgen/driver"
	"github.com/rollcall/rollcall/internal/localcluster"
)

const (
	portsNeeded = 11               // three for each node of rollcall, and two for lookups; the other systems need fewer
	readyWithin = 15 * time.Second // a system must serve within this time after its start
)

// server is a group of processes that a workload runs against.
type server interface {
	nodes() []*localcluster.Process
}

// system is one system under test, started afresh for one workload. It has what every
// system can do, so that a workload is written once for all of them and cannot be
// kinder to one than to another.
type system interface {
	server

	// findLeader returns the index of the node that decides.
	findLeader(ctx context.Context) (int, error)

	// openWriter connects to one node.
	openWriter(ctx context.Context, node int) (writer, error)

	// openLister connects to one node, to list every lease of a class with its data. A
	// list fails unless it has the wanted number of leases.
	openLister(ctx context.Context, node int, class string, how consistency, want int) (driver.Client, error)

	// watch reports every lease of a class that comes or goes, until it fails or ctx
	// ends. It calls ready when no later change will be missed.
	watch(ctx context.Context, node int, class string, ready func(), seen func(change)) error

	// renewOnce renews each lease once, as fast as the system can, and returns when it
	// sent each renewal. ttl is the TTL that the leases already have.
	renewOnce(ctx context.Context, leases []lease, ttl time.Duration) ([]time.Time, error)
}

// writer writes over one connection. A write is as durable when it returns as the
// system makes it. A writer belongs to one goroutine.
type writer interface {
	grant(ctx context.Context, id string, ttl time.Duration) (lease, error) // the lease carries the data of leaseValue
	end(ctx context.Context, l lease) error
	Close()
}

// client is a driver.Client made of two functions.
type client struct {
	send  func(context.Context) error
	close func()
}

func (c client) SendRequest(ctx context.Context) error { return c.send(ctx) }

func (c client) Close() { c.close() }

// clientOpener opens the client with that number, counted from 0.
type clientOpener func(ctx context.Context, number int) (driver.Client, error)

// lease is a lease that was granted. Its id begins with its class and a dash.
type lease struct {
	id     string
	number int64 // in rollcall its epoch, in etcd the id of the lease; Redis has no number
}

// change is a lease that a watcher saw come or go.
type change struct {
	id   string
	gone bool
}

// consistency says what a list must guarantee.
type consistency string

const (
	local        consistency = "local"        // it holds what the node knows
	linearizable consistency = "linearizable" // a majority has confirmed it
)

// The data that every lease carries beside its id.
const (
	recordAddress = "10.0.0.5"
	recordPort    = 8080
	recordTags    = `["v2","eu"]`
	recordMeta    = `{"zone":"a"}`
)

// leaseValue returns the data of a lease for systems that store any value.
func leaseValue(class string) string {
	return fmt.Sprintf(`{"service":%q,"address":%q,"port":%d,"tags":%s,"meta":%s}`, class, recordAddress, recordPort, recordTags, recordMeta)
}

// leaseID returns the id of the nth lease of a class. It has 40 bytes.
func leaseID(class string, n int) string { return fmt.Sprintf("%s-%0*d", class, 39-len(class), n) }

var errAnswer = errors.New("unexpected response")

// checkCount fails if a list does not have the wanted number of leases.
func checkCount(n, want int) error {
	if n != want {
		return fmt.Errorf("%w: a list of %d leases, not %d", errAnswer, n, want)
	}
	return nil
}

// waitReady repeats a probe until it succeeds. It fails if a process ends, or if the
// probe has not succeeded within readyWithin.
func waitReady(ctx context.Context, s server, probe func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, readyWithin)
	defer cancel()
	return localcluster.Poll(ctx, s.nodes(), func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		return probe(ctx)
	})
}

// waitListening waits until an address accepts connections.
func waitListening(ctx context.Context, s server, host string) error {
	return waitReady(ctx, s, func(ctx context.Context) error {
		conn, err := dial(ctx, host)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

// bench holds what every measurement needs.
type bench struct {
	place    *place
	rollcall string        // path of the binary that the nodes run
	driver   string        // path of the binary that runs `rollcall bench`, also against the baseline
	checkout string        // path of the repository
	jsClient string        // path of the JavaScript client that goes with rollcall
	duration time.Duration // of each measurement that goes on for a while
	size     sizes
	granted  map[string][]lease // by class: the leases that all entries of the running server share

	syncsDelayed bool // by --sync-delay
	steal        stealGuard
}

// sizes say how large the workloads are. Tests use smaller ones than fullSizes.
type sizes struct {
	connections int // that renew, with one heartbeat in flight on each
	leases      int // that these connections renew
	pipelines   int // connections that renew, with depth heartbeats in flight on each
	depth       int // each of them has that many leases
	batched     int // leases that are renewed in batches
	batch       int // heartbeats in one batch

	writers     int           // connections that grant
	listed      int           // leases in a list
	listers     int           // connections that list
	watchers    int           // each with a connection of its own
	changeEvery time.Duration // time between two changes that are watched

	silentLeases     int // that fall silent at once
	silentTTL        time.Duration
	memoryLeases     int           // leases whose memory is measured
	settle           time.Duration // wait after they were granted
	writesBeforeKill int           // acknowledged writes after which the leader is killed

	keptLeases int           // the most leases of an ordinary installation
	arrivals   time.Duration // over which their clients start
	window     time.Duration // in which their cost is measured, after settle

	clientLeases int // that one client keeps

	fewContenders, manyContenders int // for one lock

	rooms   int           // of roomSize people each
	joiners int           // people of one process who join at the same time
	maxIdle time.Duration // cuts their idle time short in tests
}

// fullPeople is the default of --people.
const fullPeople = 4000

// fullWindow is the default of --window.
const fullWindow = 20 * time.Second

// fullSizes are the sizes behind the tables in results.md.
func fullSizes() sizes {
	return sizes{
		connections: 512, pipelines: 64, depth: 100, leases: 2048, batched: 16_000, batch: 1000,
		writers: 64, listed: 1000, listers: 32, watchers: 500, changeEvery: 50 * time.Millisecond,
		silentLeases: 10_000, silentTTL: 5 * time.Second, memoryLeases: 100_000, settle: 5 * time.Second, writesBeforeKill: 16,
		keptLeases: 1000, clientLeases: 10_000, arrivals: ordinaryTTL / 3, window: fullWindow,
		fewContenders: 50, manyContenders: 1000,
		rooms: fullPeople / roomSize, joiners: 64, maxIdle: time.Minute,
	}
}

// longTTL is the TTL of leases that must not end during a run.
const longTTL = 10 * time.Minute

// measureClients measures clients of a server for the duration of the bench. Each
// client sends as soon as it has its response.
func (b *bench) measureClients(ctx context.Context, s server, clients int, open clientOpener) (sample, error) {
	return rateSample(driver.MeasureClients(ctx, driver.Load{
		Connections: clients, Duration: b.duration, CPUTime: cpuTimeOf(s),
	}, open))
}

func cpuTimeOf(s server) func() (time.Duration, error) {
	return func() (time.Duration, error) { return cpuTime(s.nodes()) }
}

// grantLeases grants n leases of a class as fast as the system can, unless an earlier
// entry has granted them.
func (b *bench) grantLeases(ctx context.Context, s system, class string, n int) ([]lease, error) {
	if leases, ok := b.granted[class]; ok {
		return leases, nil
	}
	writers, err := b.openWriters(ctx, s)
	defer driver.CloseAll(writers)
	if err != nil {
		return nil, err
	}
	leases, err := grantOver(ctx, writers, class, 0, n, longTTL)
	if err == nil {
		b.granted[class] = leases
	}
	return leases, err
}

// openWriters connects the writers of the bench to the nodes in turn. After an error
// it returns those that are open.
func (b *bench) openWriters(ctx context.Context, s system) ([]writer, error) {
	return driver.OpenAll(ctx, b.size.writers, func(ctx context.Context, i int) (writer, error) {
		return s.openWriter(ctx, i%len(s.nodes()))
	})
}

// grantOver grants n leases, numbered from first, which the writers share.
func grantOver(ctx context.Context, writers []writer, class string, first, n int, ttl time.Duration) ([]lease, error) {
	leases := make([]lease, n)
	err := driver.RunAll(ctx, len(writers), func(ctx context.Context, w int) (err error) {
		for i := w; i < n && err == nil; i += len(writers) {
			leases[i], err = writers[w].grant(ctx, leaseID(class, first+i), ttl)
		}
		return err
	})
	return leases, err
}
