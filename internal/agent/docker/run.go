package docker

import (
	"cmp"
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
	"github.com/rollcall/rollcall/internal/lib/cmdline"
)

const (
	// holdAtMost is how long a restarted container waits for the cluster to learn of its crash.
	holdAtMost = 5 * time.Second
	maxDeaths  = 256 // that wait for the cluster; their records count as services
	maxExits   = 128 // exits with 0 wait only while fewer records do, so that they crowd out no death
	// stopAtMost is how long a container may outlive its own stop timeout. docker stop can have a longer one.
	stopAtMost = 10 * time.Minute

	defaultRetries = 3 // of a HEALTHCHECK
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

	policy       string // for restarts, as of the last inspection
	startEventAt int64  // 0 if the agent has not seen that event
	signaledAt   int64  // of the last kill event, or 0
	startBy      int64  // the end of its start period; 0 until an inspection
}

// began returns when the run started, or 0.
func (r *run) began() int64 { return cmp.Or(r.Started, r.startEventAt) }

// predatesBoot reports whether the machine has rebooted since the run was last seen.
func (w *Watcher) predatesBoot(r *run) bool { return r.Boot != "" && r.Boot != w.cfg.Boot }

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
	if e.Action == "stop" || w.runs[id] == nil && (e.Type == "network" || !w.selects(attributes)) { // readExit looks for a stop
		return nil
	}
	r := w.track(id)
	switch {
	case !w.synced && e.TimeNano < r.Started: // of an earlier run
	case e.Action == "die" && r.key == "" && !w.selects(r.ownLabels(attributes)):
		delete(w.runs, id)
	case e.Action == "kill":
		if r.Started == 0 { // for its stop signal
			err = w.refresh(ctx, r, e.TimeNano)
		}
		r.signaledAt = e.TimeNano
		signal, _ := strconv.Atoi(attributes["signal"])
		if r.killed = r.killed || signal == sigKill; signal == r.StopSignal { // another signal may only ask for a reload
			r.StoppingAt = e.TimeNano
			w.drain(r, "The container is stopping")
		}
	case e.Action == "die":
		w.end(r, attributes["name"], attributes, w.explainExit(ctx, r, e))
	case e.Action == "start":
		r.startEventAt = e.TimeNano
		fallthrough
	default:
		err = w.refresh(ctx, r, e.TimeNano)
	}
	return err
}

// endUnseen ends a run whose last events are lost, or which is no longer selected.
func (w *Watcher) endUnseen(ctx context.Context, r *run) error {
	c, err := w.engine.inspect(ctx, r.ID)
	if err != nil {
		return err
	}
	w.end(r, strings.TrimPrefix(c.Name, "/"), c.Config.Labels, w.explainUnseen(r, &c))
	return nil
}

// end forgets a run. Unless it leaves cleanly, a last record with the verdict stays until the cluster has it.
func (w *Watcher) end(r *run, name string, labels map[string]string, v verdict) {
	delete(w.runs, r.ID)
	last := w.recordOf(r)
	hasCapacity := len(w.deaths) < maxExits || v.failure != "" && len(w.deaths) < maxDeaths
	if v == (verdict{}) || !hasCapacity || v.exit == catalog.ExitRecycled && (last == nil || r.Starting) {
		w.withdraw(r)
		return
	}
	if v.failure != "" {
		w.cfg.Logger.Warn("a container has died", "container", name, "reason", v.failure)
	}

	if last == nil { // it has never been healthy
		labels = maps.Clone(r.ownLabels(labels))
		maps.DeleteFunc(labels, func(label, _ string) bool { return strings.HasPrefix(label, "rollcall.check.") })
		if last, _ = define(name, labels, w.lastEndpoint(r, name)); last == nil {
			return
		}
	}

	r.Starting, r.Exit = false, v.exit
	id := last.Service.ID
	if v.failure != "" { // a server may grant a lease only to end it, and the check keeps traffic from that lease
		w.putLast(r, catalog.Record{Service: last.Service, Checks: []catalog.Check{healthCheck(id, catalog.Critical, v.failure)}, Failure: v.failure})
	} else {
		w.putLast(r, catalog.Record{Service: last.Service.WithExit(v.exit), Checks: drainChecks(id, "The container has exited with 0")})
	}
}

// lastEndpoint returns where a run was reached. Docker forgets the address at the exit, so the name stands in
// for that of a run that was never seen running. No address would mean the node's.
func (w *Watcher) lastEndpoint(r *run, name string) endpoint {
	if r.service == "" && !w.cfg.Published {
		return endpoint{address: name}
	}
	return r.at
}

// putLast writes the last record of a run. A success waits for an earlier death, which it would hide.
func (w *Watcher) putLast(r *run, record catalog.Record) {
	key := catalog.ServiceKey(w.cfg.Node, record.Service.ID)
	if old := w.cfg.Store.Snapshot().Records[key]; record.Failure == "" && hasEnded(old) && old.Failure != "" {
		w.successes[key] = func() { w.putLast(r, record) }
	} else if w.put(r, record) == nil {
		w.deaths[key] = time.Now()
	} else {
		w.withdraw(r)
	}
}

// hasEnded reports whether a record, which may be nil, is the last one of a run.
func hasEnded(r *catalog.Record) bool {
	return r != nil && r.Container != nil && (r.Failure != "" || r.Container.Exit != "")
}

// refresh inspects a container, and updates its record if it still is in the run of that time.
func (w *Watcher) refresh(ctx context.Context, r *run, at int64) error {
	r.awaits = ""
	c, err := w.engine.inspect(ctx, r.ID)
	if err != nil || c.State.Status == "" {
		return err
	}
	w.readOrigin(ctx, r, &c)
	if c.Config.Labels = r.ownLabels(c.Config.Labels); !w.selects(c.Config.Labels) {
		w.withdraw(r)
		return nil
	}
	r.StopSignal, r.AutoRemove = parseSignal(c.Config.StopSignal), c.HostConfig.AutoRemove
	r.policy = cmp.Or(c.HostConfig.RestartPolicy.Name, "no")
	started := c.State.StartedAt.UnixNano()
	isLater := started > at && started < w.engine.now()+int64(2*maxSkew) // beyond that, the clock was set back
	if !isRunning(c.State.Status) || isLater {
		return nil
	}
	if r.Started != 0 && r.Started != started { // nothing says how the earlier run has ended
		w.withdraw(r)
		r.StoppingAt, r.killed, r.signaledAt = 0, false, 0
	}
	if at-r.StoppingAt > int64(stopAtMost+time.Duration(c.Config.StopTimeout)*time.Second) && c.Config.StopTimeout >= 0 { // it has ignored the signal
		r.StoppingAt = 0
	}
	if r.startBy = started + int64(c.Config.Healthcheck.StartPeriod); r.Started != started {
		r.Starting = r.startBy > max(started, w.engine.now())
	}
	r.Started, r.Boot = started, w.cfg.Boot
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
	r.Starting = r.Starting && probed // Docker applies the start period to its own check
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
			if p := &record.Checks[i]; old != nil && old.FindCheck(p.ID) == nil && !r.Starting { // a critical check would be an incident
				p.Status = catalog.Passing
			}
		}
	case health.Status == "starting" && old == nil: // a critical record would open an incident
		return nil
	case health.Status == "starting" && old.IsCritical(): // an engine with live-restore has started its checks over
		return nil
	case health.Status == "unhealthy" && health.FailingStreak < cmp.Or(c.Config.Healthcheck.Retries, defaultRetries): // a pause leaves it so
		record.Checks = drainChecks(name, "The container awaits its first health check after a pause")
	case health.Status == "unhealthy" && len(health.Log) > 0:
		test := c.Config.Healthcheck.Test
		output := cmdline.Hide(health.Log[len(health.Log)-1].Output, test[min(1, len(test)):]) // the runtime quotes what it cannot start
		record.Checks = append(record.Checks, healthCheck(name, catalog.Critical, output))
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

// isHeld tells whether a record must stay a little longer, so that the cluster learns of its death or success.
func (w *Watcher) isHeld(key string) bool {
	if time.Since(w.deaths[key]) >= holdAtMost {
		return false
	}
	last := w.cfg.Store.Snapshot().Records[key]
	return !hasEnded(last) || last.Container.Exit != catalog.ExitRecycled
}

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
		case old == nil || hasEnded(old):
			return nil
		case old.Container == nil || old.Container.ID != r.ID:
			return errTaken
		}
		for _, c := range old.Checks {
			if same := next.FindCheck(c.ID); same != nil && same.Probe != nil {
				same.Status, same.Output = c.Status, c.Output
			} else if same == nil && !c.FromFile && !hasEnded(&next) {
				next.SetCheck(c)
			}
		}
		return nil
	})
	if err == nil {
		r.key = key
		delete(w.successes, key) // of an earlier run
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
