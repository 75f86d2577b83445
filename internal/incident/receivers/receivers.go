// Package receivers runs the receivers in a node's configuration. The leader tells them about
// incidents, and commits what each has accepted; any voter tells them that it has lost the majority.
// Their URLs, headers and passwords are secrets, which no log record, error or command contains.
package receivers

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/incident/notify"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/registry"
)

const (
	tickEvery      = 200 * time.Millisecond
	superviseEvery = 5 * time.Second
)

// Node is what receivers need of their node.
type Node interface {
	ID() string
	// Stored returns the replicated records.
	Stored() *ledger.Snapshot
	// Leading returns the term in which the node leads, and when its incidents were last current. The
	// time is zero unless it leads and has caught up.
	Leading() (term uint64, currentAt time.Time)
	// AwaitLeading returns when the node leads, or when ctx ends.
	AwaitLeading(ctx context.Context)
	// Commit returns when the node has applied the command.
	Commit(context.Context, registry.Command) (registry.Result, error)
	// Standing says how the node stands in its cluster.
	Standing() Standing
}

// Standing is a node's view of its cluster.
type Standing struct {
	Voter     bool
	HasLeader bool
	// Unreached has the voters that gossip does not know as live. It is set only without a leader.
	Unreached []string
	// First says that no live voter has a lower id. Likewise.
	First bool
}

// Config has the settings of a Group.
type Config struct {
	Node      Node
	Dashboard notify.Dashboard
	Transport http.RoundTripper // nil uses the network
	Failing   *failing.Tasks
	Logger    *slog.Logger
}

// Group runs the receivers of a node, and exports their metrics.
type Group struct {
	Config
	list     atomic.Pointer[[]*Receiver]
	replaced chan struct{}
	attempts *prometheus.CounterVec
	hash     prometheus.Gauge
	// templates is apart from hash, which must stay comparable with that of the last release.
	templates *prometheus.GaugeVec
}

// NewGroup returns a group, which does nothing before Run.
func NewGroup(cfg Config, list []*Receiver, metrics prometheus.Registerer) (*Group, error) {
	g := &Group{Config: cfg, replaced: make(chan struct{}, 1)}
	g.attempts = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "rollcall_notifications_total", Help: "Attempts to send a message, alerts or a ping to a receiver, by result: sent or failed.",
	}, []string{"receiver", "result"})
	g.hash = prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "rollcall_receivers_hash", Help: "A hash of the node's receivers without their secrets, which should be the same on all voters; 0 without receivers.",
	})
	g.templates = prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "rollcall_receiver_template_hash", Help: "A hash of a receiver's template file, which should be the same on all voters.",
	}, []string{"receiver"})
	g.list.Store(&list)
	return g, errors.Join(metrics.Register(g.attempts), metrics.Register(g.hash), metrics.Register(g.templates))
}

// Replace changes the receivers. If one differs, messages in flight may be repeated.
func (g *Group) Replace(list []*Receiver) {
	if old := g.list.Swap(&list); !slices.EqualFunc(*old, list, func(a, b *Receiver) bool { return a.public == b.public && maps.Equal(a.private, b.private) }) {
		select {
		case g.replaced <- struct{}{}:
		default:
		}
	}
}

// Run works until ctx ends.
func (g *Group) Run(ctx context.Context) {
	if g.Transport == nil {
		transport := &http.Transport{Proxy: http.ProxyFromEnvironment, IdleConnTimeout: time.Minute}
		defer transport.CloseIdleConnections()
		g.Transport = transport
	}
	for ctx.Err() == nil {
		g.runList(ctx, *g.list.Load())
	}
}

// runList gives each receiver a goroutine, until ctx ends or the list is replaced.
func (g *Group) runList(ctx context.Context, list []*Receiver) {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	g.exportHashes(list)

	withdraw := g.reportFlaws(list)
	defer withdraw()

	workers := make([]*worker, len(list))
	for i, r := range list {
		workers[i] = g.newWorker(r)
	}
	for _, w := range workers {
		running.Go(func() { w.run(ctx, workers) })
	}
	running.Go(func() { g.supervise(ctx, list) })
	running.Go(func() { g.publishRoster(ctx, list) })
	select {
	case <-ctx.Done():
	case <-g.replaced:
	}
}

// exportHashes leaves out the shipped templates, which may differ between releases.
func (g *Group) exportHashes(list []*Receiver) {
	g.hash.Set(float64(fingerprint(list)))

	g.templates.Reset()
	for _, r := range list {
		if r.ownTemplate {
			g.templates.WithLabelValues(r.Name).Set(float64(r.Template.Hash()))
		}
	}
}

// supervise looks after the states of receivers that are not in the list, while this node leads.
func (g *Group) supervise(ctx context.Context, list []*Receiver) {
	var warnedIn uint64 // the term
	for backoff.Sleep(ctx, superviseEvery) {
		term, currentAt := g.Node.Leading()
		if currentAt.IsZero() {
			continue
		}

		if others := g.pruneStates(ctx, list); len(others) > 0 && warnedIn != term {
			g.Logger.Warn("receivers that got messages before are missing in the leader's configuration: unless you have removed them, give all voters the same notify setting",
				"receivers", others)
			warnedIn = term
		}
	}
}

func (r *Receiver) postPing(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	return r.Target.Ping(ctx)
}

// SendTest makes one attempt to deliver a test message, or a ping. A receiver that can hear nothing gets none,
// since the message promises alerts.
func (r *Receiver) SendTest(ctx context.Context, node string) error {
	if r.isDeaf() {
		return errors.New("it can hear nothing: " + r.flaw.text)
	}
	if r.Format == ping {
		return r.postPing(ctx)
	}
	return r.Receiver.SendTest(ctx, "This is a test with the settings of node "+node+". Alerts from rollcall will arrive here")
}

func inputOf(s *ledger.Snapshot) notify.Input {
	return notify.Input{Step: s.Cursor.Step, Open: s.Open, Ended: s.Ended}
}
