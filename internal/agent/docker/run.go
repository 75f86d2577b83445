package docker

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rollcall/rollcall/internal/agent/state"
	"github.com/rollcall/rollcall/internal/catalog"
)

const (
	// holdAtMost is how long a restarted container waits for the cluster to learn of its crash.
	holdAtMost = 5 * time.Second
	maxDeaths  = 256 // that wait for the cluster; their records count as services
	// stopAtMost is how long a container may outlive its own stop timeout. docker stop can have a longer one.
	stopAtMost = 10 * time.Minute
	// An oom event explains an exit if it is at most oomBefore earlier, or oomAfter later.
	oomBefore, oomAfter = 2 * time.Second, 250 * time.Millisecond

	exitBySignal = 128 // and the number of the signal
)

var errTaken = errors.New("another service of this agent has its name as ID: rename one of them")

// run is one run of a container, from its start to its exit.
type run struct {
	catalog.Container        // Started is 0 until an inspection has shown it running
	key               string // of its record; "" if it has none
	killed            bool   // Docker has sent it SIGKILL
	awaits            string // the key of a death that it will replace
	refusal           string // why it is not registered
	reading
}

func (w *Watcher) track(id string) *run {
	if w.runs[id] == nil {
		w.runs[id] = &run{Container: catalog.Container{ID: id, StopSignal: sigTerm}}
	}
	return w.runs[id]
}

// handle applies an event.
func (w *Watcher) handle(ctx context.Context, e event) (err error) {
	w.cursor = max(w.cursor, e.TimeNano)
	id, attributes := e.Actor.ID, e.Actor.Attributes
	if e.Type == "network" {
		id = attributes["container"]
	}
	if w.runs[id] == nil && (e.Type == "network" || !w.selects(attributes)) {
		return nil
	}
	r := w.track(id)
	switch {
	case !w.synced && e.TimeNano < r.Started: // of an earlier run
	case r.foreign && e.Action == "die":
		delete(w.runs, id)
	case e.Action == "kill":
		if r.Started == 0 { // for its stop signal
			err = w.refresh(ctx, r, e.TimeNano)
		}
		signal, _ := strconv.Atoi(attributes["signal"])
		if r.killed = r.killed || signal == sigKill; signal == r.StopSignal {
			r.StoppingAt = e.TimeNano
			w.drain(r, "The container is stopping")
		}
	case e.Action == "die":
		w.end(r, attributes["name"], attributes, w.explainExit(ctx, r, e))
	default:
		err = w.refresh(ctx, r, e.TimeNano)
	}
	return err
}

// explainExit returns the failure that a die event shows, or "" for a clean leave.
func (w *Watcher) explainExit(ctx context.Context, r *run, die event) string {
	code, _ := strconv.Atoi(die.Actor.Attributes["exitCode"])
	if code == 0 || r.StoppingAt != 0 || !w.synced && r.Started == 0 { // the last case is a run that ended before the agent knew of it
		return ""
	}
	if r.killed {
		c, err := w.engine.inspect(ctx, r.ID)
		if err == nil && !r.AutoRemove && (c.State.Status == "" || c.State.Status == "removing") { // docker rm --force
			return ""
		}
		return describeExit(code, false)
	}
	// State.OOMKilled would not do: a restart resets it, and --rm deletes it.
	hasOOM := func(until int64) bool {
		events, _ := w.engine.past(ctx, max(die.TimeNano-int64(oomBefore), r.Started), until) // the exit code is reason enough
		return slices.ContainsFunc(events, func(e event) bool { return e.Action == "oom" && e.Actor.ID == r.ID })
	}
	return describeExit(code, hasOOM(die.TimeNano) || code == exitBySignal+sigKill && hasOOM(die.TimeNano+int64(oomAfter)))
}

func describeExit(code int, oom bool) string {
	if oom {
		return fmt.Sprintf("out of memory (exit code %d)", code)
	}
	return fmt.Sprintf("exit code %d", code)
}

// endUnseen ends a run whose last events are lost, or which is no longer selected.
func (w *Watcher) endUnseen(ctx context.Context, r *run) error {
	c, err := w.engine.inspect(ctx, r.ID)
	if err != nil {
		return err
	}
	failure := ""
	if code := c.State.ExitCode; r.Started != 0 && r.StoppingAt == 0 && code != 0 && code != exitBySignal+r.StopSignal {
		failure = describeExit(code, c.State.OOMKilled)
	}
	w.end(r, strings.TrimPrefix(c.Name, "/"), c.Config.Labels, failure)
	return nil
}

// end forgets a run. With a failure, its record stays until the cluster has it.
func (w *Watcher) end(r *run, name string, labels map[string]string, failure string) {
	delete(w.runs, r.ID)
	if failure == "" || len(w.deaths) >= maxDeaths {
		w.withdraw(r)
		return
	}
	w.cfg.Logger.Warn("a container has died", "container", name, "reason", failure)
	dead := w.recordOf(r)
	if dead == nil { // it has never been healthy
		labels = maps.Clone(labels)
		maps.DeleteFunc(labels, func(label, _ string) bool { return strings.HasPrefix(label, "rollcall.check.") })
		if dead, _ = define(name, labels, endpoint{}); dead == nil {
			return
		}
	}
	// The check is for servers that do not know Failure.
	checks := []catalog.Check{healthCheck(dead.Service.ID, catalog.Critical, failure)}
	if w.put(r, catalog.Record{Service: dead.Service, Checks: checks, Failure: failure}) == nil {
		w.deaths[r.key] = time.Now()
	}
}

// refresh inspects a container, and updates its record if it still is in the run of that time.
func (w *Watcher) refresh(ctx context.Context, r *run, at int64) error {
	r.awaits = ""
	c, err := w.engine.inspect(ctx, r.ID)
	if err != nil || c.State.Status == "" {
		return err
	}
	w.dropInherited(ctx, r, &c)
	if r.foreign = !w.selects(c.Config.Labels); r.foreign {
		w.withdraw(r)
		return nil
	}
	r.StopSignal, r.AutoRemove = parseSignal(c.Config.StopSignal), c.HostConfig.AutoRemove
	started := c.State.StartedAt.UnixNano()
	isLater := started > at && started < w.engine.now()+int64(2*maxSkew) // beyond that, the clock was set back
	if !isRunning(c.State.Status) || isLater {
		return nil
	}
	if r.Started != 0 && r.Started != started { // nothing says how the earlier run has ended
		w.withdraw(r)
		r.StoppingAt, r.killed = 0, false
	}
	if at-r.StoppingAt > int64(stopAtMost+time.Duration(c.Config.StopTimeout)*time.Second) && c.Config.StopTimeout >= 0 { // it has ignored the signal
		r.StoppingAt = 0
	}
	r.Started = started
	host := c
	if id, shared := strings.CutPrefix(c.HostConfig.NetworkMode, "container:"); shared {
		if host, err = w.engine.inspect(ctx, id); err != nil {
			return err
		}
	}
	name, refusal := strings.TrimPrefix(c.Name, "/"), ""
	if err := w.register(ctx, r, name, &c, &host); err != nil {
		w.withdraw(r)
		if refusal = fmt.Sprintf("container %s: %v", name, err); refusal != r.refusal {
			w.cfg.Logger.Warn("cannot register a container", "container", name, "error", err)
		}
	}
	r.refusal = refusal
	return nil
}

// register writes the record of a running container, unless it is too early or too late for that.
func (w *Watcher) register(ctx context.Context, r *run, name string, c, host *container) error {
	at, err := w.locate(ctx, r, c, host)
	if err != nil {
		return err
	}
	record, err := define(name, c.Config.Labels, at)
	if err != nil {
		return err
	}
	r.note(name, c.Config.Labels, at)
	health, old, key := c.State.Health, w.recordOf(r), catalog.ServiceKey(w.cfg.Node, name)
	probed := len(record.Checks) > 0
	switch {
	case r.StoppingAt != 0:
		return nil
	case w.isHeld(key):
		r.awaits = key
		return nil
	case c.State.Status == "paused":
		record.Checks = drainChecks(name, "The container is paused")
	case probed:
		for i := range record.Checks {
			if p := &record.Checks[i]; old != nil && old.FindCheck(p.ID) == nil { // a critical check would be an incident
				p.Status = catalog.Passing
			}
		}
	case health.Status == "starting" && old == nil: // a critical record would open an incident
		return nil
	case health.Status == "starting" && old.IsCritical(): // an engine with live-restore has started its checks over
		return nil
	case health.Status == "unhealthy" && health.FailingStreak == 0: // a pause leaves it so
		record.Checks = drainChecks(name, "The container awaits its first health check after a pause")
	case health.Status == "unhealthy" && len(health.Log) > 0:
		record.Checks = append(record.Checks, healthCheck(name, catalog.Critical, health.Log[len(health.Log)-1].Output))
	default:
		record.Checks = append(record.Checks, healthCheck(name, catalog.Passing, ""))
	}
	if err := w.put(r, *record); err != nil {
		return err
	}
	if delete(w.deaths, key); old == nil && len(at.ports) == 0 {
		w.cfg.Logger.Info("registered a container without a port; the label rollcall.port gives it one", "container", name)
	}
	return nil
}

// isHeld tells whether a record must stay a little longer, so that the cluster learns of its death.
func (w *Watcher) isHeld(key string) bool { return time.Since(w.deaths[key]) < holdAtMost }

func healthCheck(name, status, output string) catalog.Check {
	return catalog.Check{ID: "docker:" + name, Name: "Docker container", Type: "docker", Status: status, Output: output, FromFile: true}
}

// drainChecks returns the checks of a planned drain. Their ID differs from that of an operator's maintenance.
func drainChecks(name, reason string) []catalog.Check {
	id := catalog.MaintenancePrefix + name + ":docker"
	return []catalog.Check{{ID: id, Name: "Docker container", Type: "maintenance", Status: catalog.Critical, Notes: reason, FromFile: true}}
}

func (w *Watcher) drain(r *run, reason string) {
	if old := w.recordOf(r); old != nil && w.put(r, catalog.Record{Service: old.Service, Checks: drainChecks(old.Service.ID, reason)}) != nil {
		w.withdraw(r)
	}
}

// recordOf returns the record of a run, or nil. Nobody may change it.
func (w *Watcher) recordOf(r *run) *catalog.Record {
	if record := w.cfg.Store.Snapshot().Records[r.key]; record != nil && record.Container != nil && record.Container.ID == r.ID {
		return record
	}
	return nil
}

// put writes the record of a run. It keeps the results of probes, and the checks from the API.
func (w *Watcher) put(r *run, record catalog.Record) error {
	key, write := catalog.ServiceKey(w.cfg.Node, record.Service.ID), w.cfg.Store.Put
	if key != r.key { // it is new, or was renamed
		w.withdraw(r)
	} else if record.IsCritical() && !slices.ContainsFunc(record.Checks, func(c catalog.Check) bool { return c.Probe != nil }) {
		write = w.cfg.Store.Update // bad news counts even if the disk is full
	}
	record.Container = &r.Container
	err := write(context.Background(), key, func(e *catalog.Edit) error {
		old, next := e.Record, record
		next.Checks, e.Record = slices.Clone(record.Checks), &next
		switch {
		case old == nil || old.Container != nil && old.Failure != "":
			return nil
		case old.Container == nil || old.Container.ID != r.ID:
			return errTaken
		}
		for _, c := range old.Checks {
			if same := next.FindCheck(c.ID); same != nil && same.Probe != nil {
				same.Status, same.Output = c.Status, c.Output
			} else if same == nil && !c.FromFile && next.Failure == "" {
				next.SetCheck(c)
			}
		}
		return nil
	})
	if err == nil {
		r.key = key
	}
	return err
}

func (w *Watcher) withdraw(r *run) {
	if r.key != "" {
		remove(w.cfg.Store, r.key, func(record *catalog.Record) bool { return record.Container.ID == r.ID })
	}
	r.key = ""
}

// remove removes a record if it is a container's, and matches.
func remove(store *state.Store, key string, matches func(*catalog.Record) bool) {
	_ = store.Update(context.Background(), key, func(e *catalog.Edit) error { // fails only after Close
		if e.Record != nil && e.Record.Container != nil && matches(e.Record) {
			e.Record = nil
		}
		return nil
	})
}
