package main

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/internal/loadgen/driver"
	"github.com/rollcall/rollcall/internal/localcluster"
)

// fakeKeeper notes when each client starts. Its first lease may expire.
type fakeKeeper struct {
	system
	began       time.Time
	started     []time.Duration
	expireAfter time.Duration
}

func (*fakeKeeper) nodes() []*localcluster.Process { return nil }

func (f *fakeKeeper) openKeeper(_ context.Context, number int) (func(string) error, error) {
	f.started[number] = time.Since(f.began)
	return func(string) error { return nil }, nil
}

func (f *fakeKeeper) openLister(_ context.Context, _ int, _ string, _ consistency, want int) (driver.Client, error) {
	return client{func(context.Context) error {
		if time.Since(f.began) >= f.expireAfter {
			return checkCount(len(f.started)-1, want)
		}
		return checkCount(len(f.started), want)
	}, func() {}}, nil
}

func TestOrdinaryClientsAreSpreadAndMustKeepTheirLeases(t *testing.T) {
	for expireAfter, want := range map[time.Duration]error{time.Hour: nil, 27 * time.Second: errAnswer} {
		synctest.Test(t, func(t *testing.T) {
			f := &fakeKeeper{began: time.Now(), started: make([]time.Duration, 3), expireAfter: expireAfter}
			b := &bench{size: sizes{arrivals: 3 * time.Second, settle: 5 * time.Second, window: 20 * time.Second}}
			_, err := measureOrdinary(t.Context(), b, f, 3)
			if !errors.Is(err, want) || !slices.Equal(f.started, []time.Duration{0, time.Second, 2 * time.Second}) {
				t.Errorf("a lease expires after %v: clients started at %v, and got %v, want %v", expireAfter, f.started, err, want)
			}
		})
	}
}

func TestOrdinaryRowsShareNoServers(t *testing.T) {
	w := selectWorkloads(options{peers: peerNames, workloads: []string{"ordinary"}, baseline: "old"})[0]
	if len(w.peers()) != 6 || len(w.entries) != 6 {
		t.Errorf("got %d clusters for %d rows, want 6 of each", len(w.peers()), len(w.entries))
	}
}
