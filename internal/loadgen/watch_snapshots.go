package loadgen

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"runtime"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/loadgen/driver"
)

// SnapshotsConfig says how many watches start at once, and on how many leases.
type SnapshotsConfig struct {
	Target
	Kind       string  // IdleSession or IdleWatch
	Watchers   int     // each has a connection of its own
	Leases     int     // full leases, of a service that only this run uses
	Selections int     // different filters, each of which matches all leases
	Rate       float64 // writes per second, to leases that nobody watches
}

// SnapshotsResult is the JSON object that `bench snapshots -o json` prints.
type SnapshotsResult struct {
	Mode       string  `json:"mode"`
	Kind       string  `json:"kind"`
	Seconds    float64 `json:"seconds"` // until the last watcher had its snapshot
	Watchers   int     `json:"watchers"`
	Leases     int     `json:"leases"`
	Selections int     `json:"selections"`

	Snapshots int64   `json:"snapshots"`   // that arrived up to their last part
	Snapshot  Latency `json:"snapshot_ms"` // from connecting until the last part
	Writes    int64   `json:"writes"`      // acknowledged meanwhile
	Write     Latency `json:"write_ms"`    // from the time when the write was due

	Usage // one request is one snapshot

	LeasesLeft  int              `json:"leases_left"`
	Endpoints   []string         `json:"endpoints"`
	ErrorCodes  map[string]int64 `json:"error_codes"`
	Interrupted bool             `json:"interrupted"`
}

// SnapshotsDefaults returns the configuration that a zero SnapshotsConfig stands for.
func SnapshotsDefaults() SnapshotsConfig {
	return SnapshotsConfig{Target: targetDefaults, Kind: IdleWatch, Watchers: 1_000, Leases: 10_000, Selections: 1, Rate: 200}
}

const (
	snapshotsTTL    = 10 * time.Minute // of the leases, which nobody renews
	snapshotWriters = 64
	snapshotBuffer  = 64 << 10
)

// RunSnapshots starts many watches at once, and returns how long writes took meanwhile. When
// ctx ends, it returns what it has measured so far. An error says that the configuration is
// wrong (ErrConfig), or that the cluster does not grant the leases.
func RunSnapshots(ctx context.Context, cfg SnapshotsConfig) (*SnapshotsResult, error) {
	cfg = withDefaults(cfg, SnapshotsDefaults())
	if err := cfg.prepare(
		check(cfg.Kind == IdleSession || cfg.Kind == IdleWatch, "kind %q: want %s or %s", cfg.Kind, IdleSession, IdleWatch),
		checkCount("watchers", cfg.Watchers, 100_000),
		checkCount("leases", cfg.Leases, 1_000_000),
		checkCount("selections", cfg.Selections, 100),
		check(cfg.Rate > 0 && cfg.Rate <= maxBeatRate, "rate %v: want more than 0, at most 1,000,000", cfg.Rate),
	); err != nil {
		return nil, err
	}
	r := &SnapshotsResult{
		Mode: "snapshots", Kind: cfg.Kind, Watchers: cfg.Watchers, Leases: cfg.Leases, Selections: cfg.Selections,
		Endpoints: cfg.Endpoints, ErrorCodes: map[string]int64{},
	}
	watched := newFullCohort(&cfg.Target, cfg.Leases, snapshotsTTL)
	written := newCohort(&cfg.Target, leaseTemplate{ttl: snapshotsTTL}, cfg.Leases, snapshotWriters)
	_, err := watched.grant(ctx, 0)
	if err == nil {
		cfg.measureSnapshots(ctx, watched, written, r)
	}
	r.LeasesLeft = watched.end(ctx) + written.end(ctx)
	return r, noteInterrupt(ctx, &r.Interrupted, err)
}

// Failed returns an error if a watcher did not get its snapshot.
func (r *SnapshotsResult) Failed() error {
	return check(r.Interrupted || r.Snapshots == int64(r.Watchers), "%d of %d watchers got their snapshot", r.Snapshots, r.Watchers)
}

func (c *SnapshotsConfig) measureSnapshots(ctx context.Context, watched, written *cohort, r *SnapshotsResult) {
	var snapshots tallies
	watchers := make([]client, c.Watchers)
	for i := range watchers {
		watchers[i] = client{newConn(ctx, &c.Target, i), snapshots.add()}
	}
	read := (*conn).readStreamSnapshot
	if c.Kind == IdleSession {
		read = (*conn).readSessionSnapshot
	}
	defer c.reportPhase(Progress{Phase: PhaseConnect, Total: int64(c.Watchers)}, snapshots.counts)()
	meter, background := startMeter(ctx, &c.Target), newGroup(ctx)
	writes := written.startWrites(background, c.Rate)
	started, gate := time.Now(), make(turnstile, 1)
	inParallel(watchers, func(i int, w client) {
		defer w.close()
		gate.pass()
		if err := read(w.conn, watched.selection(i%c.Selections), gate); err != nil {
			w.countFailure(err, 1)
			return
		}
		w.succeed(1, started)
	})
	r.Seconds = time.Since(started).Seconds()
	background.stop()
	r.Snapshots, _ = snapshots.counts()
	r.Writes, _ = writes.counts()
	r.Usage, r.ErrorCodes = meter.stop(r.Snapshots), sum(snapshots, writes).Errors
	r.Snapshot, r.Write = driver.LatencyOf(sum(snapshots).Latency), driver.LatencyOf(sum(writes).Latency)
}

// startWrites grants and releases each lease in turn, in an open loop, until the group stops.
func (c *cohort) startWrites(g *group, rate float64) tallies {
	p := c.newPool(g.ctx, c.leases, len(c.leases))
	p.each(func(w *worker) { _ = w.connect() }) // if this fails, the first write tries again
	bodies := collect(c.leases, func(l lease) []byte { return c.body(l.number) })
	return p.startOpenLoop(g, rate, func(w *worker, due time.Time) {
		if _, err := w.toggle(&w.leases[0], bodies[w.number]); err != nil {
			w.fail(err, 1)
			return
		}
		w.succeed(1, due)
	})
}

// selection is the filter of a watch.
type selection struct {
	Service string   `json:"service"`
	Prefix  string   `json:"prefix,omitempty"`
	Tags    []string `json:"tag,omitempty"`
}

// selection returns the nth filter that matches all leases of a full cohort. The filters differ
// in their tags, and in how much of the beginning that all ids share is their prefix.
func (c *cohort) selection(n int) selection {
	tags := c.registration(0).Tags
	choices := [][]string{nil, tags[:1], tags[1:], tags}
	first, last := c.leases[0].id, c.leases[len(c.leases)-1].id
	prefix := first[:n/len(choices)]
	for last[:len(prefix)] != prefix {
		prefix = prefix[:len(prefix)-1]
	}
	return selection{c.service, prefix, choices[n%len(choices)]}
}

// turnstile lets one watcher at a time connect or read. Otherwise hundreds would be ready to run,
// and the writes would be timed with the driver's own run queue.
type turnstile chan struct{}

func (t turnstile) pass() {
	t <- struct{}{}
	runtime.Gosched()
	<-t
}

// readStreamSnapshot skips server-sent events up to the end of the first one with an id, which
// is the last part of the snapshot. It copies nothing: a run reads gigabytes beside the nodes.
func (c *conn) readStreamSnapshot(s selection, gate turnstile) error {
	c.buffer = snapshotBuffer
	query := url.Values{"service": {s.Service}, "tag": s.Tags}
	if s.Prefix != "" {
		query.Set("prefix", s.Prefix)
	}
	body, err := c.openStream(query.Encode(), "")
	for last, midLine := false, false; err == nil; {
		gate.pass()
		c.allowSilence(streamSilence)
		var line []byte
		line, err = body.ReadSlice('\n')
		if !midLine && last && string(line) == "\n" {
			break
		}
		last = last || !midLine && bytes.HasPrefix(line, []byte("id:"))
		if midLine = errors.Is(err, bufio.ErrBufferFull); midLine {
			err = nil
		}
	}
	return err
}

// readSessionSnapshot opens a session with one watch, and reads up to the last part of its snapshot.
func (c *conn) readSessionSnapshot(s selection, gate turnstile) error {
	socket, err := c.openSession(wire.SessionJSON, snapshotBuffer)
	if err != nil {
		return err
	}
	filter, _ := json.Marshal(s) // cannot fail for plain values
	socket.writeFrame(frameText, slices.Concat(fmt.Appendf(nil, `{"op":"watch","rid":1,"ns":%q,`, c.target.NS), filter[1:]))
	socket.tail = 256
	socket.refill = func() (time.Duration, error) {
		gate.pass()
		c.allowSilence(sessionSilence)
		return 0, nil
	}
	for {
		_, message, err := socket.readMessage()
		switch {
		case err != nil:
			return err
		case bytes.HasPrefix(message, []byte(`{"op":"error"`)):
			return fmt.Errorf("watch: %s", message)
		case bytes.Contains(message, []byte(`"more":false`)):
			return nil
		}
	}
}
