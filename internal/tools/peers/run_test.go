package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/internal/localcluster"
)

func newRun(w *workload) *run {
	return &run{workload: w, result: &result{Samples: make(map[string][]sample)}, progress: io.Discard}
}

func TestSystemsAlternateAndSurviveEachOthersFailures(t *testing.T) {
	var started []string
	ours := &peer{"rollcall", func(_ context.Context, b *bench) (server, error) {
		started = append(started, b.rollcall+" "+b.jsClient)
		return &group{}, nil
	}}
	figure := func(context.Context, *bench, server) (sample, error) { return sample{1}, nil }
	failure := func(context.Context, *bench, server) (sample, error) { return nil, errAnswer }
	w := &workload{name: "some", columns: rateColumns()[:1], entries: []*entry{{ours, "rollcall, bad", handWritten, "", failure}, {ours, "rollcall, good", handWritten, "", figure}}}
	w.addBaseline("old", "old.js")
	w.once = []string{"baseline, good"}
	r := newRun(w)
	for round := range 2 {
		r.measureRound(t.Context(), &bench{place: &place{dir: t.TempDir()}, rollcall: "new", jsClient: "new.js"}, round)
	}
	if want := []string{"new new.js", "old old.js", "old old.js", "new new.js"}; !slices.Equal(started, want) {
		t.Errorf("started %v, want %v", started, want)
	}
	if got := r.result.Samples; len(got) != 2 || len(got["rollcall, good"]) != 2 || len(got["baseline, good"]) != 1 {
		t.Errorf("samples: %v", got)
	}
	if !errors.Is(r.failures, errAnswer) || !strings.Contains(r.failures.Error(), "some: baseline, bad") {
		t.Errorf("failures: %v", r.failures)
	}
}

func TestMeasurementsAreRepeatedWhileTimeIsStolen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stolen time.Duration
		percents := []int{40, 2, 30, 20}
		measure := func(context.Context, *bench, server) (sample, error) {
			percent := percents[0]
			percents, stolen = percents[1:], stolen+time.Duration(percent)*time.Second
			time.Sleep(100 * time.Second)
			return sample{float64(percent)}, nil
		}
		some := &peer{"some", func(context.Context, *bench) (server, error) { return &group{}, nil }}
		r := newRun(&workload{columns: rateColumns()[:1], entries: []*entry{{some, "some", handWritten, "", measure}}})
		b := &bench{place: &place{dir: t.TempDir()}, steal: stealGuard{func() time.Duration { return stolen }, 150 * time.Second}}
		r.measureRound(t.Context(), b, 0)
		r.measureRound(t.Context(), b, 1)
		if got := fmt.Sprint(r.result.Samples["some"], r.result.Steal); got != "[[2] [20]] 20" {
			t.Errorf("samples and steal time: %s", got)
		}
	})
}

// fullSystem is ready, and refuses every write.
type fullSystem struct{ system }

func (fullSystem) nodes() []*localcluster.Process { return nil }

func (fullSystem) openWriter(context.Context, int) (writer, error) { return nil, errAnswer }

func TestSystemThatRefusesWritesIsNotMeasured(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		full := &peer{"full", func(context.Context, *bench) (server, error) { return fullSystem{}, nil }}
		err := newRun(&workload{}).measurePeer(t.Context(), bench{place: &place{dir: t.TempDir()}}, full)
		if !errors.Is(err, errStart) || !errors.Is(err, errAnswer) || !strings.Contains(err.Error(), "MiB free") {
			t.Errorf("measurePeer = %v", err)
		}
	})
}
