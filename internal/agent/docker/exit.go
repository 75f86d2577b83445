package docker

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/words"
)

const (
	// shortRun is also the time after which Docker takes a start for successful, and resets its restart delay.
	shortRun = 10 * time.Second
	loopRuns = 3 // short runs in a row that are a loop

	// An oom event explains an exit if it is at most oomBefore earlier, or oomAfter later.
	oomBefore, oomAfter = 2 * time.Second, 250 * time.Millisecond
	// stopAfter is how much later than the die event the stop event may be. The engine sends them concurrently.
	// The report of a docker kill waits this long.
	stopAfter = 100 * time.Millisecond

	exitBySignal = 128 // and the number of the signal
)

// exit has the facts about the end of a run.
type exit struct {
	code      int
	oom       bool
	stopped   bool // by docker stop, docker restart or docker rm --force
	prompted  bool // it got another signal through Docker shortly before
	policy    string
	removed   bool // by --rm
	shortRuns int  // in a row, up to this one
}

// verdict is what an exit means. The zero value is a clean leave.
type verdict struct {
	failure string
	exit    catalog.Exit
}

// judge is the one rule for what an exit means.
func (x exit) judge() verdict {
	restarts := x.policy == "always" || x.policy == "unless-stopped" // on-failure is done after an exit with 0

	switch {
	case x.stopped:
		return verdict{}
	case x.code != 0 && x.oom:
		return verdict{failure: fmt.Sprintf("out of memory (exit code %d)", x.code)}
	case x.code != 0:
		return verdict{failure: fmt.Sprintf("exit code %d", x.code)}
	case x.prompted: // it was told to end, so its work may be unfinished
		return verdict{}
	case restarts && x.shortRuns >= loopRuns:
		const loop = "exit code 0, but it keeps restarting: %d runs in a row ended within %s (restart: %s)"
		return verdict{failure: fmt.Sprintf(loop, x.shortRuns, words.Milliseconds(shortRun.Milliseconds()), x.policy)}
	case restarts:
		return verdict{exit: catalog.ExitRecycled}
	case x.removed:
		return verdict{exit: catalog.ExitRemoved}
	}
	return verdict{exit: catalog.ExitFinished}
}

// explainExit returns what a die event means.
func (w *Watcher) explainExit(ctx context.Context, r *run, die event) verdict {
	x := w.readExit(ctx, r, die)
	if x.stopped || x.prompted || die.TimeNano-r.began() >= int64(shortRun) {
		delete(w.shortRuns, r.ID)
	} else {
		w.shortRuns[r.ID]++
	}
	x.shortRuns = w.shortRuns[r.ID]

	v := x.judge()
	if w.synced || r.Started != 0 {
		return v
	}

	// The run ended before the agent started, and may have been reported already. Only a success does no harm
	// twice, and only if it is the latest run of its name. Without its start event, a kill event may be lost too.
	if v.exit.IsSuccess() && r.startEventAt != 0 && r.startEventAt == w.lastStarts[die.Actor.Attributes["name"]] {
		return verdict{exit: catalog.ExitFinished}
	}
	return verdict{}
}

// readExit collects the facts that a die event lacks. It asks the engine only for those that matter.
func (w *Watcher) readExit(ctx context.Context, r *run, die event) exit {
	at := die.TimeNano
	x := exit{policy: r.policy, prompted: at-r.signaledAt < int64(shortRun)}
	x.code, _ = strconv.Atoi(die.Actor.Attributes["exitCode"])

	// The kill event of docker stop --signal looks like that of docker kill. Only the stop event tells them apart.
	x.stopped = r.StoppingAt != 0 || r.signaledAt != 0 && w.hasEvent(ctx, r, "stop", r.signaledAt, at+int64(stopAfter))
	if x.stopped {
		return x
	}

	if x.code != 0 && !r.killed {
		// State.OOMKilled would not do: a restart resets it, and --rm deletes it.
		since := max(at-int64(oomBefore), r.Started)
		x.oom = w.hasEvent(ctx, r, "oom", since, at) || x.code == exitBySignal+sigKill && w.hasEvent(ctx, r, "oom", since, at+int64(oomAfter))
		return x
	}

	c, err := w.engine.inspect(ctx, r.ID)
	gone := err == nil && (c.State.Status == "" || c.State.Status == "removing")
	if c.State.Status != "" { // docker update may have changed it
		x.policy = c.HostConfig.RestartPolicy.Name
	}
	x.stopped = r.killed && gone && !r.AutoRemove // docker rm --force; with --rm, that looks like docker kill
	x.removed = r.AutoRemove || gone && r.policy == ""
	return x
}

// hasEvent reports whether the container had an event between two times. It waits for the second.
func (w *Watcher) hasEvent(ctx context.Context, r *run, action string, since, until int64) bool {
	events, _ := w.engine.past(ctx, since, until) // without them, the exit code decides
	return slices.ContainsFunc(events, func(e event) bool { return e.Action == action && e.Actor.ID == r.ID })
}

// explainUnseen returns what the state of a container says about a run whose last events are lost. It cannot
// tell a success from a stop.
//
// The engine loses its events when it shuts down, and so those of the stops that this causes. It sends each container
// its stop signal, and SIGKILL after the timeout. With live-restore it stops none, and after a reboot gives them the
// exit code 255.
func (w *Watcher) explainUnseen(r *run, c *container) verdict {
	x := exit{code: c.State.ExitCode, oom: c.State.OOMKilled}

	switch {
	case r.Started == 0 || r.StoppingAt != 0:
		x.stopped = true
	case x.code == 0 || x.code == exitBySignal+r.StopSignal:
		x.stopped = true
	case x.code == exitBySignal+sigKill:
		x.stopped = !x.oom
	case w.predatesBoot(r): // a program may answer its stop signal with any code
		x.stopped = true
	}
	return x.judge()
}

// lastStartsOf returns the time of the last start event, by the name of the container.
func lastStartsOf(events []event) map[string]int64 {
	starts := map[string]int64{}
	for _, e := range events {
		if e.Action == "start" {
			starts[e.Actor.Attributes["name"]] = e.TimeNano
		}
	}
	return starts
}
