package api_test

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/replicatest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/record"
	"github.com/rollcall/rollcall/registry/watch"
)

// TestMain fails when a goroutine outlives the servers that began it.
func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var eventually = testenv.Poller{Interval: time.Millisecond}.Eventually

// node is a whole cluster in one struct: it applies every command to a real
// replica at once, on a clock that the test moves.
type node struct {
	*replicatest.Store // its Mu also guards the fields below
	mono               time.Duration

	fail       error // what every write answers with
	await      error // what Await answers with
	waiting    error // what AwaitRevision answers with where it would wait
	overloaded bool
	status     api.Status
	members    wire.Cluster
	seen       []api.Consistency
	panics     bool
	hub        *watch.Hub

	forwards bool // results are encoded and decoded, as between a leader and a follower

	unapplied  []registry.Command // applied by the next Await that succeeds
	overtaking registry.Command   // applied just before the command of the next Do

	missing   int    // so many records are not found
	onMissing func() // what happens then

	gate  chan struct{} // closed when beats may be answered; nil: always
	beats atomic.Int64  // single ones that a loop or a session brought

	unbrought atomic.Int64 // commands that package http did not bring

	records atomic.Int64 // that were read

	backup    string        // what a backup holds
	restored  string        // what was to be restored
	restoring chan struct{} // where a test waits for one: told when it begins
	forced    bool
}

func newNode() *node {
	n := &node{
		Store:  replicatest.New(),
		status: api.Status{Leader: "n1", Staleness: 3 * time.Millisecond, StalenessKnown: true},
		members: wire.Cluster{ClusterID: "c1", Leader: "n1", Term: 1, Nodes: []wire.Node{
			{ID: "n1", HTTPAddr: "127.0.0.1:7700", Role: "leader", Gossip: "alive"},
		}},
	}
	hub, err := watch.New(watch.Config{
		Encode: api.EncodeEvent, Revision: n.Revision,
		Sift: func(sv *history.BlockFilter, after uint64, limit int) (events []history.Event, upTo uint64, kept bool) {
			n.View(func(r *registry.Replica, _ time.Duration) {
				events, upTo, kept = r.History().FilterEvents(sv, after, limit)
			})
			return events, upTo, kept
		},
		Log: func(after uint64, limit int) (events []history.Event, oldest uint64, kept bool) {
			n.View(func(r *registry.Replica, _ time.Duration) {
				events, kept = r.History().EventsAfter(after, limit)
				oldest = r.History().OldestEvent()
			})
			return events, oldest, kept
		},
	})
	if err != nil {
		panic(err)
	}
	n.hub, n.Applied, n.Mono = hub, hub.Publish, func() time.Duration { return n.mono }
	n.Replica.Expiry().Lead(1)
	n.apply(&registry.Serve{Term: 1, ClusterID: "c1"})
	return n
}

const wallStart = 1_795_000_000_000 // in 2026

// apply applies commands in one entry. The caller holds Mu, unless nothing else runs.
func (n *node) apply(commands ...registry.Command) registry.Outcome {
	return n.ApplyLocked(registry.Entry{Wall: wallStart + n.mono.Milliseconds(), Commands: commands})
}

// do applies one command.
func (n *node) do(cmd registry.Command) registry.Result {
	n.Mu.Lock()
	defer n.Mu.Unlock()
	return n.apply(cmd).Results[0]
}

// advance lets time pass, and buries who falls silent.
func (n *node) advance(d time.Duration) {
	n.Mu.Lock()
	defer n.Mu.Unlock()
	const tick = 20 * time.Millisecond
	for end := n.mono + d; n.mono < end; {
		n.mono += tick
		n.Replica.Expiry().Tick(n.mono)
		if due, _ := n.Replica.Decide(n.mono, 100, n.Replica.Expiry().ListOverdue(n.mono, 100)); due != nil {
			n.apply(due)
		}
	}
}

// pass lets cluster time pass, and whatever is overdue by then happen.
func (n *node) pass(d time.Duration) {
	n.Mu.Lock()
	defer n.Mu.Unlock()
	n.mono += d
	n.ApplyLocked(registry.Entry{Wall: wallStart, Advance: uint32(d.Milliseconds()), Commands: []registry.Command{&registry.Check{}}})
}

// run delivers events until the test ends.
func (n *node) run(t testing.TB) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { n.hub.Run(ctx) })
	t.Cleanup(func() {
		cancel()
		running.Wait()
	})
}

func (n *node) ID() string { return "n1" }

func (n *node) Do(ctx context.Context, cmd registry.Command, opts api.CommitOptions) (registry.Result, error) {
	if ctx.Value(http.ServerContextKey) == nil {
		n.unbrought.Add(1)
	}
	n.Mu.Lock()
	defer n.Mu.Unlock()
	if n.panics {
		panic("on purpose")
	}
	if n.fail != nil {
		return registry.Result{}, n.fail
	}
	if opts.OnQueued != nil {
		defer opts.OnQueued()
	}

	if n.overtaking != nil {
		n.apply(n.overtaking)
		n.overtaking = nil
	}
	results := n.apply(cmd).Results
	if n.forwards {
		forwarded, err := registry.DecodeResults(registry.AppendResults(nil, results))
		if err != nil {
			return registry.Result{}, err
		}
		results = forwarded
	}
	return results[0], nil
}

func (n *node) Renew(r api.Renewal, done func(api.RenewalResult)) {
	if r.Batch != nil || !calledByLoopOrSession() {
		done(n.applyRenewal(r))
		return
	}

	go func() {
		n.beats.Add(1)
		if n.gate != nil {
			<-n.gate
		}
		done(n.applyRenewal(r))
	}()
}

// calledByLoopOrSession tells those transports from package http. Their renewals look the same to a node.
func calledByLoopOrSession() bool {
	var callers [16]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers[:])])
	for {
		frame, more := frames.Next()
		if strings.Contains(frame.Function, "/internal/loop.") || strings.Contains(frame.Function, "/internal/session.") {
			return true
		}
		if !more {
			return false
		}
	}
}

func (n *node) applyRenewal(r api.Renewal) api.RenewalResult {
	n.Mu.Lock()
	defer n.Mu.Unlock()
	if n.fail != nil {
		return api.RenewalResult{Token: r.Token, Err: n.fail}
	}

	var cmd registry.Command = &registry.RenewNamed{NS: r.NS, ID: r.ID, Epoch: r.Epoch, Seq: r.Seq}
	if r.Batch != nil {
		cmd = &registry.Renew{NS: r.NS, Beats: r.Batch}
	}
	out := n.apply(cmd)
	return api.RenewalResult{Beats: out.Results[0].Beats, Revision: n.Replica.Revision(), Token: r.Token}
}

func (n *node) Await(ctx context.Context, level api.Consistency) error {
	n.Mu.Lock()
	defer n.Mu.Unlock()
	if _, bounded := ctx.Deadline(); !bounded {
		return errors.New("a wait without an end")
	}
	n.seen = append(n.seen, level)
	if n.await == nil && n.unapplied != nil {
		n.apply(n.unapplied...)
		n.unapplied = nil
	}
	return n.await
}

// crowd says whether renewals leave no room for anything else.
func (n *node) crowd(overloaded bool) {
	n.Mu.Lock()
	defer n.Mu.Unlock()
	n.overloaded = overloaded
}

// becomes says what the node is from now on.
func (n *node) becomes(status api.Status) {
	n.Mu.Lock()
	defer n.Mu.Unlock()
	n.status = status
}

func (n *node) Overloaded() bool {
	n.Mu.Lock()
	defer n.Mu.Unlock()
	return n.overloaded
}

func (n *node) AwaitRevision(_ context.Context, revision uint64) error {
	n.Mu.Lock()
	defer n.Mu.Unlock()
	if n.Replica.Revision() < revision {
		return cmp.Or(n.waiting, context.DeadlineExceeded)
	}
	return nil
}

func (n *node) Record(kind record.Kind, key []byte) ([]byte, bool, error) {
	n.records.Add(1)
	n.Mu.Lock()
	defer n.Mu.Unlock()
	if n.missing > 0 {
		n.missing--
		if n.onMissing != nil {
			n.onMissing()
		}
		return nil, false, nil
	}
	record, ok := n.Replica.Mail().Unflushed(kind, key)
	return record, ok, nil
}

func (n *node) Hub() *watch.Hub { return n.hub }

func (n *node) Status() api.Status {
	n.Mu.Lock()
	defer n.Mu.Unlock()
	return n.status
}

func (n *node) Cluster(context.Context) (wire.Cluster, error) { return n.members, nil }

func (n *node) RemoveNode(_ context.Context, id string) error {
	switch {
	case n.fail != nil:
		return n.fail
	case id == "n1":
		return api.ErrRefused
	case id != "n2":
		return api.ErrUnknownNode
	}
	return nil
}

func (n *node) Transfer(_ context.Context, to string) error {
	if n.fail == nil && to != "" && to != "n1" && to != "n2" {
		return api.ErrUnknownNode
	}
	return n.fail
}

func (n *node) Backup() (api.Backup, error) {
	return api.Backup{ReadCloser: io.NopCloser(strings.NewReader(n.backup)), Info: wire.Backup{Bytes: int64(len(n.backup))}}, n.fail
}

func (n *node) Restore(_ context.Context, backup io.Reader, force bool) (wire.Restored, error) {
	if n.restoring != nil {
		n.restoring <- struct{}{}
	}
	b, err := io.ReadAll(backup)
	n.restored, n.forced = string(b), force
	return wire.Restored{ClusterID: "c1", Revision: 9}, errors.Join(err, n.fail)
}

// newServer returns a node and a client of its server, whose every exchange is
// held against the OpenAPI document.
func newServer(t testing.TB) (*node, *client) {
	t.Helper()
	n := newNode()
	return n, serve(t, api.Config{Node: n, Version: "test", AllowedHosts: []string{"rc-1"}})
}
