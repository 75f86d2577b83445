package receivers

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/incident/notify"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/webhook"
)

const (
	// A voter reports that it has had no leader for majorityGrace. An election is far shorter.
	majorityGrace = 30 * time.Second
	// prolongFor is how long Alertmanager then keeps the open alerts, which nobody repeats.
	prolongFor = 6 * time.Hour

	// A receiver that has failed for pingGrace gets an incident. The pings stop then, or when the incidents are that old.
	pingGrace = 30 * time.Second
	pingRetry = 15 * time.Second // healthchecks.io may drop more than five pings per minute
)

var taskSend = failing.Task{
	Name: "notify", Problem: "cannot send to a receiver", Grace: 5 * time.Second,
	Cure: "check the receiver and the node's setting notify; rollcall server --test-notify tries them",
}

// worker serves one receiver. Other goroutines may only call keepsFailing.
type worker struct {
	*Group
	Receiver
	log          *slog.Logger
	startedAt    time.Time
	failingSince atomic.Pointer[time.Time] // nil after a success

	term    uint64
	sender  *notify.Sender   // of incidents; nil unless the node leads
	seen    *ledger.Snapshot // by the sender, at its last tick
	savedAt time.Time        // zero while the sender's state needs a commit
	pingAt  time.Time

	tried   bool  // in this term
	result  error // of the last attempt
	retried bool  // the attempt before it was refused
	trouble trouble

	notices *notify.Sender // of the node's lost majority
	lostAt  time.Time      // since when it has had no leader; zero while it has one
	hadLead bool           // it has had a leader since the alerts were last prolonged
}

func (g *Group) newWorker(r *Receiver) *worker {
	w := &worker{Group: g, Receiver: *r, log: g.Logger.With("receiver", r.Name), startedAt: time.Now()}
	w.Receiver.Dashboard, w.Grace = g.Dashboard, incident.DefaultGrace
	if r.Target != nil {
		w.Target = new(*r.Target)
		w.Target.Transport = g.Transport
	}
	w.notices = w.newSender(notify.State{})
	g.attempts.WithLabelValues(w.Name, "sent")
	g.attempts.WithLabelValues(w.Name, "failed")
	return w
}

func (w *worker) newSender(state notify.State) *notify.Sender {
	s := notify.NewSender(&w.Receiver.Receiver, state, func(format string, args ...any) {
		level := slog.LevelInfo
		if w.failingSince.Load() != nil {
			level = slog.LevelWarn
		}
		w.log.Log(context.Background(), level, fmt.Sprintf(format, args...))
	})
	s.Report = w.report
	return s
}

// report takes the result of an attempt.
func (w *worker) report(err error) {
	w.tried, w.retried, w.result = true, isRefused(w.result), err
	if _, partial := errors.AsType[*notify.PartialError](err); err == nil || partial {
		w.attempts.WithLabelValues(w.Name, "sent").Inc()
		w.clearFailure()
		return
	}
	task := taskSend.For(w.Name)
	if refusal, ok := errors.AsType[*webhook.Refusal](err); ok && refusal.RetryAfter > pingGrace {
		task.Grace = 0 // the next attempt is far away
	}
	w.attempts.WithLabelValues(w.Name, "failed").Inc()
	w.failingSince.CompareAndSwap(nil, new(time.Now()))
	w.Failing.Report(task, err)
}

func (w *worker) clearFailure() {
	w.failingSince.Store(nil)
	w.Failing.Report(taskSend.For(w.Name), nil)
}

func (w *worker) run(ctx context.Context, all []*worker) {
	defer w.clearFailure()
	for backoff.AwaitTick(ctx, tickEvery) {
		term, currentAt := w.Node.Leading()
		if term != w.term {
			w.term, w.sender, w.seen, w.pingAt, w.tried, w.result = term, nil, nil, time.Time{}, false, nil
			w.clearFailure()
		}
		if w.Format == ping {
			w.ping(ctx, currentAt, all)
		}
		if !currentAt.IsZero() {
			w.lead(ctx)
		}
		if w.Format != ping {
			w.watchMajority(ctx)
		}
	}
}

// lead tells the receiver about the incidents, unless it takes pings, and stores its state.
func (w *worker) lead(ctx context.Context) {
	stored := w.Node.Stored()
	if w.sender != nil && !stored.Continues(w.seen) {
		w.sender = nil
		w.clearFailure()
	}
	if w.seen = stored; w.sender == nil {
		r, ok := stateOf(stored, w.Name)
		if !ok {
			r = record{State: notify.NewState(stored.Cursor.Step)}
		}
		w.sender, w.savedAt, w.trouble = w.newSender(r.State), r.SavedAt, r.Trouble
		w.saveIfDue(ctx)
	}
	if w.Format != ping {
		if changed, _ := w.sender.Tick(ctx, inputOf(stored)); changed { // there is no error without a limit on tries
			w.savedAt = time.Time{}
		}
	}
	w.judge()
	w.saveIfDue(ctx)
}

func (w *worker) saveIfDue(ctx context.Context) {
	if time.Since(w.savedAt) >= refreshEvery && w.save(ctx) {
		w.savedAt = time.Now()
	}
}

// watchMajority reports that the node has no leader, which the cluster cannot commit. Of the voters
// that reach each other, only the first does.
func (w *worker) watchMajority(ctx context.Context) {
	s, id := w.Node.Standing(), w.Node.ID()
	switch lost := time.Since(w.lostAt); {
	case s.HasLeader || !s.Voter:
		if !w.lostAt.IsZero() {
			w.notices.Resolve(notify.NoMajority, "node "+id+" has a leader again after "+words.Milliseconds(lost.Milliseconds()))
		}
		w.lostAt, w.hadLead = time.Time{}, s.HasLeader
	case w.lostAt.IsZero():
		w.lostAt = time.Now()
	case lost >= majorityGrace:
		if s.First && w.Filter.AllowsNodes() {
			w.notices.RaiseFor(notify.NoMajority, id, describeLoss(id, w.lostAt, s.Unreached))
		}
		w.prolong(ctx)
	}
	_, _ = w.notices.Tick(ctx, notify.Input{}) // its state is not stored
}

func describeLoss(id string, since time.Time, unreached []string) string {
	text := "node " + id + " has had no leader since " + since.UTC().Format(time.DateTime) + " UTC. Unless the other voters have one, no lease expires and no death is reported"
	if len(unreached) == 0 {
		return text
	}
	return text + ". It does not reach " + strings.Join(unreached, ", ")
}

// prolong keeps Alertmanager from resolving the open alerts. A node that has had no leader since its
// start may know only old ones.
func (w *worker) prolong(ctx context.Context) {
	if w.hadLead && w.Format == notify.Alertmanager {
		w.hadLead = false
		if err := w.Prolong(ctx, inputOf(w.Node.Stored()), prolongFor); err != nil {
			w.log.Warn("without a leader, Alertmanager may resolve the open alerts", "error", err)
		}
	}
}

// keepsFailing reports whether the receiver has been unable to get alerts for pingGrace.
func (w *worker) keepsFailing() bool {
	since := w.failingSince.Load()
	if w.isDeaf() {
		since = &w.startedAt
	}
	return w.Format != ping && since != nil && time.Since(*since) >= pingGrace
}

// ping posts to the URL while alerting works.
func (w *worker) ping(ctx context.Context, currentAt time.Time, all []*worker) {
	if time.Now().Before(w.pingAt) || time.Since(currentAt) > pingGrace || slices.ContainsFunc(all, (*worker).keepsFailing) {
		return
	}
	err := w.postPing(ctx)
	if ctx.Err() != nil {
		return
	}
	if w.pingAt = time.Now().Add(w.every); err != nil {
		if w.pingAt = time.Now().Add(min(w.every, pingRetry)); w.failingSince.Load() == nil {
			w.log.Warn("the ping failed, and is retried", "error", err)
		}
	}
	w.report(err)
}
