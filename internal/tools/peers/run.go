package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"
)

// baselineName is the name of the peers that run the binary of --baseline.
const baselineName = "baseline"

// baselineLabel returns the label of the baseline's twin of an entry of rollcall.
func baselineLabel(label string) string { return baselineName + strings.TrimPrefix(label, "rollcall") }

// selectWorkloads returns the workloads that the options name, with the entries of the
// chosen peers and of the baseline.
func selectWorkloads(o options) (selected []*workload) {
	for _, w := range workloads() {
		w.entries = slices.DeleteFunc(w.entries, func(e *entry) bool {
			return e.peer != machinePeer && !slices.Contains(o.peers, e.peer.name)
		})
		if o.baseline != "" {
			w.addBaseline(o.baseline, o.baselineClient)
		}
		if slices.Contains(o.workloads, w.name) && len(w.entries) > 0 {
			selected = append(selected, w)
		}
	}
	return selected
}

// addBaseline gives each entry of rollcall a twin whose nodes run another binary, and whose
// people run its JavaScript client, if one is given.
func (w *workload) addBaseline(binary, client string) {
	twins := make(map[*peer]*peer)
	for _, e := range w.entries {
		if e.peer.name != "rollcall" {
			continue
		}
		if twins[e.peer] == nil {
			twins[e.peer] = &peer{baselineName, func(ctx context.Context, b *bench) (server, error) {
				other := *b
				other.rollcall, other.jsClient = binary, cmp.Or(client, b.jsClient)
				return e.peer.start(ctx, &other)
			}}
		}
		w.entries = append(w.entries, &entry{twins[e.peer], baselineLabel(e.label), e.library, e.means, e.measure})
	}
}

// peers returns each peer of the entries once.
func (w *workload) peers() (peers []*peer) {
	for _, e := range w.entries {
		if !slices.Contains(peers, e.peer) {
			peers = append(peers, e.peer)
		}
	}
	return peers
}

// peersOf returns the names of the systems that workloads start.
func peersOf(workloads ...*workload) (names []string) {
	for _, w := range workloads {
		for _, p := range w.peers() {
			if p != machinePeer && !slices.Contains(names, p.name) {
				names = append(names, p.name)
			}
		}
	}
	return names
}

// setupTime is how long a measurement may take beyond its duration, to grant its leases
// and to wait for late events.
const setupTime = 5 * time.Minute

var (
	errPartial = errors.New("not everything could be measured")
	errStart   = errors.New("a system did not start")
)

// run collects the samples of one workload. It belongs to one goroutine.
type run struct {
	workload *workload
	result   *result
	failures error
	progress io.Writer
}

// measureRound measures the workload once with every peer. Each round begins with another
// peer, so that none always has the same place.
func (r *run) measureRound(ctx context.Context, b *bench, round int) {
	peers := r.workload.peers()
	for i := 0; i < len(peers) && ctx.Err() == nil; i++ {
		p := peers[(i+round)%len(peers)]
		if len(r.entriesOf(p)) == 0 {
			continue
		}
		r.measureUndisturbed(ctx, b, p)
	}
}

// measureUndisturbed repeats the measurement of a peer, whatever its outcome, while the
// hypervisor takes the processors away. Failures still count.
func (r *run) measureUndisturbed(ctx context.Context, b *bench, p *peer) {
	for {
		samples, end := maps.Clone(r.result.Samples), b.steal.begin()
		if err := r.measurePeer(ctx, *b, p); err != nil {
			r.fail(p.name, err)
		}
		percent, repeat := end()
		if !repeat || ctx.Err() != nil {
			r.result.Steal = max(r.result.Steal, percent)
			return
		}
		r.result.Samples = samples
		fmt.Fprintf(r.progress, "   again  %s: the hypervisor took %d %% of the CPU time\n", p.name, percent)
	}
}

// entriesOf returns the entries of a peer that need another sample.
func (r *run) entriesOf(p *peer) []*entry {
	return slices.DeleteFunc(slices.Clone(r.workload.entries), func(e *entry) bool {
		return e.peer != p || slices.Contains(r.workload.once, e.label) && len(r.result.Samples[e.label]) > 0
	})
}

// measurePeer starts a peer afresh, measures its entries, and removes it with its data.
func (r *run) measurePeer(ctx context.Context, b bench, p *peer) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if b.place, err = newPlace(b.place.dir, b.place.ports); err != nil {
		return fmt.Errorf("%w: %w", errStart, err)
	}
	defer func() { err = errors.Join(err, b.place.remove()) }()
	s, err := p.start(ctx, &b)
	for _, node := range s.nodes() {
		defer node.Kill()
	}
	if err == nil {
		err = checkWrites(ctx, s)
	}
	if err != nil {
		return fmt.Errorf("%w (%s): %w%s", errStart, describeDisk(b.place.dir), err, logTails(s))
	}
	b.granted = make(map[string][]lease)
	for _, e := range r.entriesOf(p) {
		r.measure(ctx, &b, e, s)
	}
	return nil
}

// checkWrites fails if a system is ready but refuses writes, as on a nearly full disk. It leaves no lease.
func checkWrites(ctx context.Context, s server) error {
	writable, ok := s.(system)
	if !ok {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	err := waitReady(ctx, s, func(ctx context.Context) error {
		w, err := writable.openWriter(ctx, 0)
		if err != nil {
			return err
		}
		defer w.Close()
		l, err := w.grant(ctx, leaseID("probe", 0), longTTL)
		if err != nil {
			return err
		}
		return w.end(ctx, l)
	})
	if err != nil {
		return fmt.Errorf("it refuses writes: %w", err)
	}
	return nil
}

// measure measures one entry within a time limit, and keeps the sample or the failure. If
// a server has ended, the failure quotes its log.
func (r *run) measure(ctx context.Context, b *bench, e *entry, s server) {
	ctx, cancel := context.WithTimeout(ctx, b.duration+setupTime)
	defer cancel()
	began, columns := time.Now(), r.workload.columns
	got, err := e.measure(ctx, b, s)
	if err == nil && len(got) != len(columns) {
		err = fmt.Errorf("%w: %d figures for %d columns", errAnswer, len(got), len(columns))
	}
	if err == nil && b.syncsDelayed {
		err = checkNoSyncedFiles(s)
	}
	if err != nil {
		for _, p := range s.nodes() {
			err = errors.Join(err, p.ExitError())
		}
		r.fail(e.label, err)
		return
	}
	r.result.Samples[e.label] = append(r.result.Samples[e.label], got)

	var figures []string
	for i, c := range columns {
		figures = append(figures, formatCell(got[i:i+1], c, false))
	}
	fmt.Fprintf(r.progress, "%8.1fs  %s: %s\n", time.Since(began).Seconds(), e.label, strings.Join(figures, " | "))
}

func (r *run) fail(what string, err error) {
	r.failures = errors.Join(r.failures, fmt.Errorf("%w: %s: %s: %w", errPartial, r.workload.name, what, err))
	fmt.Fprintf(r.progress, "  failed  %s: %v\n", what, err)
}
