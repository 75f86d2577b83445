// Package docker registers the containers of a Docker engine as services of an agent.
//
// Events say when and why a run of a container ends. Inspections supply the rest, but may be ahead
// of the events, so they never end a run whose last events are still to come.
package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/agent/state"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

const (
	syncEvery  = time.Minute // the engine drops events for a slow reader, and sends none for some changes
	retryAfter = time.Second // after the engine has failed
	flushPause = 200 * time.Millisecond
)

// PodmanWarning is for the operator of an engine with Status.Podman. Podman sends no kill event for a stop.
const PodmanWarning = "Podman is not supported: a stop can count as a crash, so use Docker, or register the containers with --services"

// Options select containers and their addresses.
type Options struct {
	Enabled   bool
	Projects  []string // Compose projects whose containers need no label
	Published bool     // register published ports, instead of the containers' addresses
}

// Config configures a Watcher.
type Config struct {
	Options
	Node    string
	Boot    string        // identifies this boot of the machine; it may be ""
	Address func() string // of the node
	Store   *state.Store
	Flush   func(context.Context) error // returns when the cluster has the records of Store
	Report  func(Status)                // gets each change of the Status
	Logger  *slog.Logger
}

// Status is what an operator should know about a Watcher.
type Status struct {
	Down    bool     // the engine cannot be read
	Refused []string // the containers that cannot be registered, each with the reason
	Podman  bool     // the engine is Podman, whose stops look like crashes

	Ambiguities []Ambiguity
}

// Watcher follows an engine. Its methods must not be called concurrently.
type Watcher struct {
	cfg    Config
	engine *engine
	status Status
	logged map[Ambiguity]bool

	runs   map[string]*run      // by the id of the container
	deaths map[string]time.Time // by key, since when the last record of a run waits for the cluster
	cursor int64                // the events up to this time are handled
	synced bool                 // the events from before the agent's start are handled

	successes  map[string]func() // by key, the writing of a success that waits for one of deaths
	shortRuns  map[string]int    // by the id of the container, how many of its last runs were short
	lastStarts map[string]int64  // see lastStartsOf; nil once synced
}

// New returns a Watcher that continues with the containers in the store. It sends no request.
func New(cfg Config) (*Watcher, error) {
	e, err := newEngine()
	if err != nil {
		return nil, err
	}
	w := &Watcher{cfg: cfg, engine: e, runs: map[string]*run{}, deaths: map[string]time.Time{}}
	w.successes, w.shortRuns = map[string]func(){}, map[string]int{}
	for key, r := range cfg.Store.Snapshot().Records {
		if hasEnded(r) {
			w.deaths[key] = time.Now()
		} else if r.Container != nil {
			w.runs[r.Container.ID] = &run{Container: *r.Container, key: key}
		}
	}
	return w, nil
}

// Forget removes the records of containers, for an agent that no longer follows Docker.
func Forget(store *state.Store) {
	for key := range store.Snapshot().Records {
		remove(store, key, func(*catalog.Record) bool { return true })
	}
}

// Start makes the store agree with the engine. Call it before anything is published. If the engine
// is down, the containers that may still run drain until Run reaches it.
func (w *Watcher) Start(ctx context.Context) error {
	err := w.sync(ctx)
	switch {
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("cannot use Docker: %w; give the agent the group of that socket, with SupplementaryGroups= under systemd or group_add in Compose", err)
	case errors.Is(err, fs.ErrNotExist) && len(w.runs) == 0:
		return fmt.Errorf("cannot find Docker: %w; start it before the agent, mount its socket into the agent's container, or set DOCKER_HOST", err)
	case !w.synced:
		for _, r := range w.runs {
			if w.predatesBoot(r) { // a new lease would be stopped without its agent, which is an outage
				w.withdraw(r)
			} else {
				w.drain(r, "Docker has not responded since the agent started")
			}
		}
	}
	w.report(err != nil, err)
	return nil
}

// Run follows the engine until ctx ends.
func (w *Watcher) Run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	var (
		events   chan event
		broken   chan error
		hangUp   = func() {}
		flushing map[string]time.Time // the deaths that the running flush covers
		flushed  = make(chan bool, 1)
		due      = time.NewTimer(syncEvery)
	)
	defer due.Stop()
	follow := func() {
		hangUp()
		streaming, cancel := context.WithCancel(ctx)
		events, broken, hangUp = make(chan event), make(chan error, 1), cancel
		source, events, broken := w.engine.events(streaming, w.cursor+1, 0), events, broken
		running.Go(func() {
			for e, err := range source {
				if err != nil {
					broken <- err
					return
				}
				select {
				case events <- e:
				case <-streaming.Done():
				}
			}
		})
	}
	if w.synced {
		follow()
	}
	if w.status.Down {
		due.Reset(retryAfter)
	}
	for {
		if flushing == nil && len(w.deaths) > 0 {
			flushing = maps.Clone(w.deaths)
			running.Go(func() { flushed <- w.flush(ctx) })
		}
		var err error
		down := w.status.Down // until a sync succeeds
		select {
		case <-ctx.Done():
		case e := <-events:
			err = w.handle(ctx, e)
		case err = <-broken:
		case <-w.nextStartupPoll():
		case ok := <-flushed:
			err, flushing = w.settle(ctx, flushing, ok), nil
		case <-due.C:
			// An engine that shuts down refuses requests, but its stream still says what it stops.
			before := w.cursor
			if down, err = false, w.sync(ctx); w.cursor != before {
				follow()
			}
			due.Reset(syncEvery)
		}
		if ctx.Err() != nil {
			return
		}
		w.endStartups()
		if !down && err != nil {
			due.Reset(retryAfter)
		}
		w.report(down || err != nil, err)
	}
}

// sync handles the events since the cursor, and then compares all containers with their records.
func (w *Watcher) sync(ctx context.Context) error {
	if err := w.engine.ping(ctx); err != nil {
		return err
	}
	var listed []summary
	if err := w.engine.get(ctx, "/containers/json", &listed); err != nil {
		return err
	}
	maps.DeleteFunc(w.shortRuns, func(id string, _ int) bool { // the list includes the containers that wait for a restart
		return !slices.ContainsFunc(listed, func(c summary) bool { return c.ID == id })
	})
	listed = slices.DeleteFunc(listed, func(c summary) bool { return !isRunning(c.State) || !w.selects(c.Labels) })
	// The list precedes now. So if it lacks a known run, no later event says how that run has ended.
	now, missing := w.engine.now(), maps.Clone(w.runs)
	events, lost := w.engine.past(ctx, min(w.cursor+1, now), now)
	if !w.synced {
		w.lastStarts = lastStartsOf(events)
	}
	var failure error
	for _, e := range events {
		failure = cmp.Or(failure, w.handle(ctx, e))
	}
	if lost != nil { // the next sync needs the remaining events
		return lost
	}
	// The engine's clock may be a little ahead of now. Beyond that, it was set back.
	if w.cursor++; w.cursor < now || w.cursor > now+int64(2*maxSkew) {
		w.cursor = now
	}
	w.synced, w.lastStarts = true, nil
	for _, c := range listed {
		delete(missing, c.ID)
	}
	for id, r := range missing {
		if w.runs[id] == r {
			failure = cmp.Or(failure, w.endUnseen(ctx, r))
		}
	}
	for _, c := range listed {
		failure = cmp.Or(failure, w.refresh(ctx, w.track(c.ID), now))
	}
	return failure
}

// flush tells whether the cluster has the current records, apart from those that it refuses.
func (w *Watcher) flush(ctx context.Context) bool {
	limited, cancel := context.WithTimeout(ctx, holdAtMost)
	defer cancel()
	if err := w.cfg.Flush(limited); err == nil || errors.Is(err, catalog.ErrInvalid) || errors.Is(err, catalog.ErrFull) {
		return true
	}
	backoff.Sleep(ctx, flushPause)
	return false
}

// settle removes the records of deaths that the cluster has, and registers the runs that waited for that.
func (w *Watcher) settle(ctx context.Context, deaths map[string]time.Time, flushed bool) (err error) {
	for key, since := range deaths {
		if flushed && w.deaths[key].Equal(since) {
			delete(w.deaths, key)
			remove(w.cfg.Store, key, hasEnded)
			if write := w.successes[key]; write != nil {
				delete(w.successes, key)
				write()
			}
		}
	}
	for _, r := range w.runs {
		if err == nil && r.awaits != "" && !w.isHeld(r.awaits) {
			err = w.refresh(ctx, r, w.cursor)
		}
	}
	return err
}

// report passes on the Status if it has changed, and logs when the engine fails or returns.
func (w *Watcher) report(down bool, cause error) {
	old, s := w.status, Status{Down: down, Podman: w.engine.podman, Ambiguities: w.findAmbiguities()}
	for _, r := range w.runs {
		if r.refusal != "" {
			s.Refused = append(s.Refused, r.refusal)
		}
	}
	slices.Sort(s.Refused)
	if s.Podman && !old.Podman {
		w.cfg.Logger.Warn(PodmanWarning, "host", w.engine.host)
	}
	switch w.status = s; {
	case down && !old.Down:
		w.cfg.Logger.Warn("cannot read from Docker, so changes of containers go unnoticed; retrying", "host", w.engine.host, "error", cause)
	case !down && old.Down:
		w.cfg.Logger.Info("Docker responds again", "host", w.engine.host)
	case slices.Equal(s.Refused, old.Refused) && slices.Equal(s.Ambiguities, old.Ambiguities) && s.Podman == old.Podman:
		return
	}
	w.cfg.Report(s)
}
