package alert

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

const (
	tickEvery  = 250 * time.Millisecond
	probeEvery = 5 * time.Second // also the pause before a refused watch is tried again

	// saveEvery is how often the state is saved between messages. A crash in between loses
	// nothing, because the events after the saved revision come again.
	saveEvery = 5 * time.Second

	// maxSilence is how long a watch may deliver nothing. A bookmark is due every 15 s.
	maxSilence = time.Minute
)

// State is what a notifier needs to resume: the alerts as of a revision.
type State struct {
	Revision *uint64 // nil begins at the present
	Alerts   []*Alert
}

// Notifier follows a cluster and keeps a receiver informed.
type Notifier struct {
	Rules    Rules
	Receiver Receiver

	// Watch is [clientsdk.Client.Watch] with bookmarks, after a revision unless that is nil.
	Watch func(ctx context.Context, after *uint64) iter.Seq2[clientsdk.Change, error]
	// Probe fails unless the cluster has a leader. A watch retries silently, and a node without a
	// leader still serves one.
	Probe func(context.Context) error
	// Save stores the state durably. It must not keep the alerts. nil stores nothing.
	Save func(State) error
	Log  io.Writer
}

// Run notifies until ctx ends, which is no error. It outlasts failures of the cluster, the receiver
// and the disk. It ends early only if the settings prove wrong at the start, or by Receiver.Tries.
func (n *Notifier) Run(ctx context.Context, saved State) error {
	r := run{Notifier: n, heardAt: time.Now(), resumed: saved.Revision != nil && n.Save != nil}
	r.sender = sender{Receiver: &n.Receiver, logf: r.logf}
	if n.Receiver.Format == Alertmanager {
		r.tracker = newTracker(n.Rules, saved, minFiring, time.Now())
	} else {
		r.tracker = newTracker(n.Rules, saved, 0, time.Now())
	}

	var workers sync.WaitGroup
	defer workers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	updates, probes := make(chan update), make(chan error)
	workers.Go(func() { n.followCluster(ctx, saved.Revision, updates) })
	workers.Go(func() { n.probeCluster(ctx, probes) })

	tick := time.NewTimer(tickEvery)
	defer tick.Stop()
	for {
		var err error
		select {
		case <-ctx.Done():
			return r.finish(ctx)
		case u := <-updates:
			err = r.handleUpdate(&u)
		case r.probeErr = <-probes:
			r.probed = true
		case <-tick.C:
			err = r.handleTick(ctx)
			tick.Reset(tickEvery) // after a slow post, the waiting events come first
		}
		if err != nil {
			return errors.Join(err, r.saveState())
		}
	}
}

// update is a change, or the refusal that has ended a watch.
type update struct {
	clientsdk.Change
	err error
}

// followCluster sends a snapshot, and then all changes after the given revision, or else after the
// snapshot.
func (n *Notifier) followCluster(ctx context.Context, resume *uint64, updates chan<- update) {
	var after *uint64
	for ctx.Err() == nil {
		for change, err := range n.Watch(ctx, after) {
			if ctx.Err() != nil {
				return
			}
			select {
			case updates <- update{change, err}:
			case <-ctx.Done():
				return
			}
			switch {
			case err != nil:
				backoff.Sleep(ctx, probeEvery)
			case change.More:
				after = nil
			default:
				after = new(change.Revision)
			}
			if resume != nil && after != nil {
				after, resume = resume, nil
				break
			}
		}
	}
}

func (n *Notifier) probeCluster(ctx context.Context, results chan<- error) {
	for {
		select {
		case results <- n.Probe(ctx):
		case <-ctx.Done():
		}
		if !backoff.Sleep(ctx, probeEvery) {
			return
		}
	}
}

// run is the state of Notifier.Run. Only its goroutine uses it.
type run struct {
	*Notifier
	tracker *tracker
	sender  sender
	resumed bool // the settings have worked before, so a failure at the start is no mistake in them

	watchErr, probeErr error
	heardAt            time.Time // when the silence of the watch began
	probed, blind      bool
	sawLease           bool // in a snapshot

	savedAt       time.Time
	savedRevision uint64
	saveFailed    bool
}

func (r *run) logf(format string, args ...any) {
	fmt.Fprintln(r.Log, "rollcall:", render.Printable(fmt.Sprintf(format, args...)))
}

func (r *run) handleUpdate(u *update) error {
	starting := r.tracker.listedAt == nil
	if r.watchErr = u.err; u.err != nil {
		r.tracker.listing = nil
		if starting && !r.resumed {
			return u.err
		}
		return nil
	}
	r.heardAt = time.Now()
	r.tracker.apply(&u.Change, r.heardAt)
	r.sawLease = r.sawLease || len(u.Leases) > 0
	if starting && u.Type == wire.EventSnapshot && !u.More {
		if err := r.saveState(); err != nil && !r.resumed {
			return err
		}
		r.logf("watching after revision %d", *r.tracker.position)
		if !r.sawLease {
			r.logf("the watch matches no live lease in the namespace %s; if you expect some, check --ns and the filters", r.Receiver.NS)
		}
	}
	return nil
}

func (r *run) handleTick(ctx context.Context) error {
	now := time.Now()
	r.checkContact(now)
	r.tracker.advance(now)
	hadNews := !r.tracker.firstNews.IsZero()
	if r.sender.isDue(&r.tracker.book, now) {
		if err := r.sender.send(ctx, &r.tracker.book, now); err != nil {
			return err
		}
	}
	if told := hadNews && r.tracker.firstNews.IsZero(); told || now.Sub(r.savedAt) >= saveEvery {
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
	if failure == nil && (!r.probed || r.tracker.listedAt == nil) {
		return // nothing is known yet
	}
	switch {
	case failure != nil && !r.blind:
		r.logf("cannot follow the cluster, and keeps trying: %v", failure)
	case failure == nil && r.blind:
		r.logf("follows the cluster again")
	}
	r.blind = failure != nil
	r.tracker.noteContact(failure, now)
}

// finish sends the news that is still waiting for more, and saves the state.
func (r *run) finish(ctx context.Context) (err error) {
	if !r.tracker.firstNews.IsZero() && r.sender.failures == 0 {
		time.Sleep(min(time.Until(r.sender.notBefore), minSpacing))
		err = r.sender.send(ctx, &r.tracker.book, time.Now())
	}
	if !r.tracker.firstNews.IsZero() && r.Save == nil {
		r.logf("some alerts were not delivered; --state keeps them for the next start")
	}
	return errors.Join(err, r.saveState())
}

func (r *run) saveState() error {
	t := r.tracker
	if r.Save == nil || t.position == nil || !t.changed && *t.position == r.savedRevision {
		return nil
	}
	r.savedAt = time.Now()
	if err := r.Save(State{t.position, t.list()}); err != nil {
		return err
	}
	t.changed, r.savedRevision = false, *t.position
	return nil
}
