// Package alert is the notifier of rollcall watch --format. It runs the rules of package incident on the
// events of a watch, so it works with every filter, and has package notify deliver the results.
package alert

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/url"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/notify"
	"github.com/rollcall/rollcall/internal/lib/words"
)

const (
	tickEvery  = 250 * time.Millisecond
	probeEvery = 5 * time.Second // also the pause before a refused watch is tried again

	// saveEvery is how often the state is saved between messages. A crash in between loses
	// nothing, because the events after the saved revision come again.
	saveEvery = 5 * time.Second

	// maxSilence is how long a watch may deliver nothing. A bookmark is due every 15 s.
	maxSilence = time.Minute

	// blindGrace is how long the notifier may be without the cluster. An election is far shorter.
	blindGrace = 30 * time.Second

	// maxSkew is how far this machine's clock may be ahead of the cluster's.
	maxSkew = time.Minute
	// maxReason limits an error in a message, in bytes.
	maxReason = 300
)

// State is what a notifier needs to resume. Its JSON is part of the state file.
type State struct {
	Revision *uint64    `json:"revision"`           // nil begins at the present
	Memory   *Memory    `json:"notifier,omitempty"` // as of Revision
	Alerts   []OldAlert `json:"alerts,omitempty"`   // instead of Memory; never written
	NS       string     `json:"ns,omitempty"`       // only if the token has chosen the namespace
}

// Memory has the incidents of a notifier, and what its receiver knows of them.
type Memory struct {
	incident.Progress
	Now       int64                `json:"now"`       // of the engine's clock
	Incidents []*incident.Incident `json:"incidents"` // the open ones, and then the latest end first
	Told      notify.State         `json:"told"`
}

// Notifier follows a cluster and keeps a receiver informed.
type Notifier struct {
	Rules    Rules
	Receiver notify.Receiver

	// Watch is [clientsdk.Client.Watch] with bookmarks, after a revision unless that is nil.
	Watch func(ctx context.Context, after *uint64) iter.Seq2[clientsdk.Change, error]
	// Probe fails unless the cluster has a leader. A watch retries silently, and a node without a
	// leader still serves one.
	Probe func(context.Context) error
	// Get reads a route of the namespace into body.
	Get func(ctx context.Context, path string, query url.Values, body any) error
	// Namespace replaces Receiver.NS once the cluster has responded, since the token may choose it. It may be nil.
	Namespace func() string
	// Save stores the state durably. nil stores nothing.
	Save func(State) error
	Log  io.Writer // safe for concurrent use
}

// Run notifies until ctx ends, which is no error. It outlasts failures of the cluster, the receiver
// and the disk. It ends early only if the settings prove wrong at the start, or by Receiver.Tries.
func (n *Notifier) Run(ctx context.Context, saved State) error {
	given := n.Receiver.NS
	n.Receiver.NS = cmp.Or(saved.NS, given) // the alerts of an outage keep their keys
	r := run{Notifier: n, givenNS: given, heardAt: time.Now(), resumed: saved.Revision != nil && n.Save != nil}
	memory, migrated := saved.Memory, []adoption(nil)
	if memory == nil {
		memory, migrated = migrate(saved.Alerts, n.Receiver.NS, n.Rules.Minimums)
	}
	r.evaluation = newEvaluation(&n.Rules, n.Receiver.NS, saved.Revision, memory, migrated)
	n.Receiver.Partial = n.Rules.seesPart()
	r.sender = notify.NewSender(&n.Receiver, memory.Told, n.logf)
	since := wire.Time(time.Now().Add(-maxSkew).UnixMilli())
	for _, in := range r.input.Open {
		since = min(since, in.LastFailure())
	}

	var workers sync.WaitGroup
	defer workers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	updates, probes := make(chan update), make(chan probe)
	workers.Go(func() { follower{n, updates}.run(ctx, saved.Revision, saved.Memory == nil) })
	workers.Go(func() { n.probeCluster(ctx, since, probes) })

	tick := time.NewTimer(tickEvery)
	defer tick.Stop()
	for {
		var err error
		select {
		case <-ctx.Done():
			return r.finish(ctx)
		case u := <-updates:
			err = r.handleUpdate(&u)
		case p := <-probes:
			r.handleProbe(&p)
		case <-tick.C:
			err = r.handleTick(ctx)
			tick.Reset(tickEvery) // after a slow post, the waiting events come first
		}
		if err != nil {
			return errors.Join(err, r.saveState())
		}
	}
}

// run is the state of Notifier.Run. Only its goroutine uses it.
type run struct {
	*Notifier
	*evaluation
	sender  *notify.Sender
	givenNS string // Receiver.NS before the token has chosen another
	resumed bool   // the settings have worked before, so a failure at the start is no mistake in them

	watchErr, probeErr error
	heardAt            time.Time // when the silence of the watch began
	blindSince         time.Time // zero while the notifier follows the cluster
	probed             bool
	endedByPeople      []wire.Incident // until the engine is current
	missing            []wire.Incident // likewise; see probe

	savedAt       time.Time
	savedRevision uint64
	savedStep     incident.Step
	told          bool // the receiver's state has changed since the last save
	saveFailed    bool
}

func (n *Notifier) logf(format string, args ...any) {
	fmt.Fprintln(n.Log, "rollcall:", render.Printable(fmt.Sprintf(format, args...)))
}

func (r *run) handleUpdate(u *update) error {
	starting := r.engine == nil
	if r.watchErr = u.err; u.err != nil {
		if starting && !r.resumed {
			return u.err
		}
		return nil
	}
	if starting && r.Namespace != nil {
		r.ns = cmp.Or(r.Namespace(), r.ns)
		r.Receiver.NS = r.ns
	}
	if r.heardAt = time.Now(); u.change != nil {
		r.apply(&u.change.Event)
	}
	if u.listing == nil {
		return nil
	}
	if r.start(u.listing); u.listing.gap {
		r.sender.Raise(notify.Gap, "Deaths may have been missed: the cluster no longer keeps all events since the last one that "+
			"the notifier saw, or was restored or bootstrapped again. The dashboard shows what is down")
		r.sender.Resolve(notify.Gap, "")
	}
	if !starting {
		return nil
	}
	if err := r.saveState(); err != nil && !r.resumed {
		return err
	}
	if r.logf("watching after revision %d", *r.position); u.listing.empty {
		r.logf("the watch matches no live lease in the namespace %s; if you expect some, check --ns and the filters", r.ns)
	}
	return nil
}

func (r *run) handleProbe(p *probe) {
	if r.probed, r.probeErr = true, p.err; p.silences != nil {
		r.setSilences(p.silences.Silences)
	}
	r.missing = p.missing
	for _, w := range p.ended {
		if (w.Dismissal != nil || w.Outcome == wire.OutcomeWithdrawn) && len(r.endedByPeople) < maxAlerts {
			r.endedByPeople = append(r.endedByPeople, w)
		}
	}
}

func (r *run) handleTick(ctx context.Context) error {
	now := time.Now()
	// Time is evidence only while the notifier would hear of a death.
	if r.checkContact(now); r.isCurrent() && r.blindSince.IsZero() {
		r.takeStep()
		r.followPeople(r.endedByPeople)
		r.adoptStops(r.missing)
		r.endedByPeople, r.missing = nil, nil
		r.passTime()
	}
	r.takeStep()
	// The end of ctx does not interrupt a post, so that an orderly restart does not repeat it.
	told, err := r.sender.Tick(context.WithoutCancel(ctx), r.input)
	if err != nil {
		return err
	}
	if r.told = r.told || told; told || now.Sub(r.savedAt) >= saveEvery {
		err := r.saveState()
		if err != nil && !r.saveFailed {
			r.logf("%v; alerts continue, but a restart may repeat some", err)
		}
		r.saveFailed = err != nil
	}
	return nil
}

func (r *run) checkContact(now time.Time) {
	failure := cmp.Or(r.watchErr, r.probeErr)
	if failure != nil {
		r.heardAt = now // the watch needs time to reconnect afterwards
	} else if now.Sub(r.heardAt) > maxSilence {
		failure = errors.New("the watch delivers nothing; a proxy may be buffering it")
	}
	switch blind := !r.blindSince.IsZero(); {
	case failure == nil && (!r.probed || r.engine == nil): // nothing is known yet
	case failure == nil:
		if r.blindSince = (time.Time{}); blind {
			r.logf("follows the cluster again")
		}
		r.sender.Resolve(notify.Blind, "The notifier follows the cluster again")
	case !blind:
		r.blindSince = now
		r.logf("cannot follow the cluster, and keeps trying: %v", failure)
	case now.Sub(r.blindSince) >= blindGrace:
		r.sender.Raise(notify.Blind, "The notifier cannot follow the cluster, so deaths go unreported: "+words.Line(failure.Error(), maxReason))
	}
}

// finish sends the news that is still waiting for more, and saves the state.
func (r *run) finish(ctx context.Context) error {
	r.takeStep()
	err := r.sender.Flush(context.WithoutCancel(ctx), r.input)
	if r.told = true; r.sender.HasNews() && r.Save == nil {
		r.logf("some alerts were not delivered; --state keeps them for the next start")
	}
	return errors.Join(err, r.saveState())
}

// saveState saves what has changed. A file without a Memory stays as it is until an engine has started.
func (r *run) saveState() error {
	if r.takeStep(); r.Save == nil || r.now == 0 || !r.told && *r.position == r.savedRevision && r.progress.Step == r.savedStep {
		return nil
	}
	r.savedAt = time.Now()
	state := State{Revision: r.position, Memory: r.memory(r.sender.State())}
	if r.ns != r.givenNS {
		state.NS = r.ns
	}
	if err := r.Save(state); err != nil {
		return err
	}
	r.told, r.savedRevision, r.savedStep = false, *r.position, r.progress.Step
	return nil
}
