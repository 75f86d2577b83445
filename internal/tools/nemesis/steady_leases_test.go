//go:build linux

package main

import (
	"net/http"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

func buryEverybody(t *testing.T) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut {
			writeAnswer(t, w, http.StatusCreated, wire.Grant{Epoch: 7})
			return
		}
		writeAnswer(t, w, http.StatusGone, wire.NewProblem(wire.CodeLeaseEnded, "too bad"))
	}
}

func TestEndOfARenewedLeaseIsReported(t *testing.T) {
	f := newFleetWithNode(t, buryEverybody(t))
	h := f.holders[0]
	if !h.register(t.Context()) || h.epoch != 7 {
		t.Fatalf("epoch %d", h.epoch)
	}
	h.renewUntilEnd(t.Context())
	checkFindings(t, f, "buried", early)
	if h.epoch != 0 {
		t.Error("it holds on")
	}
}

func TestEndAfterAStallIsExcused(t *testing.T) {
	f := newFleetWithNode(t, buryEverybody(t))
	h := f.holders[0]
	if !h.register(t.Context()) {
		t.Fatal("not registered")
	}
	f.clock.noteStall(time.Now(), h.ttl/3)
	h.renewUntilEnd(t.Context())
	checkFindings(t, f, "buried while the driver stood still")
	if len(f.ledger.excused) != 1 {
		t.Error("nor is it noted")
	}
}

func TestReadsAreComparedWithHolders(t *testing.T) {
	var l wire.Lease
	age := "5"
	f := newFleetWithNode(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(wire.HeaderStaleness, age)
		writeAnswer(t, w, http.StatusOK, l)
	})
	h := f.holders[0]
	h.epoch, h.acked, h.begun = 7, 5, 6
	h.proofs = []proof{{4, time.Now().Add(-time.Minute)}, {5, time.Now().Add(-time.Second)}}
	for _, c := range []struct {
		name          string
		epoch, seq    uint64
		age           string
		linear, local []kind
	}{
		{"fresh", 7, 5, "5", nil, nil},
		{"the next one is there", 7, 6, "5", nil, nil},
		{"one behind", 7, 4, "5", []kind{stale}, []kind{stale}},
		{"one behind, and says so", 7, 4, "30000", []kind{stale}, nil},
		{"two behind, and says less", 7, 3, "30000", []kind{stale}, []kind{stale}},
		{"behind, and does not know", 7, 1, "9007199254740991", []kind{stale}, nil},
		{"what nobody sent", 7, 9, "5", []kind{twice}, nil},
		{"an older epoch", 6, 9, "5", []kind{stale}, nil},
	} {
		h.seen = 0
		l, age = wire.Lease{Epoch: c.epoch, Seq: c.seq}, c.age
		f.checkLinearizable(t.Context(), 0, h)
		checkFindings(t, f, c.name+", linearizable", c.linear...)
		f.checkLocal(t.Context(), h)
		checkFindings(t, f, c.name+", local", c.local...)
	}
	l.Seq, l.Epoch = 6, 7
	f.checkLinearizable(t.Context(), 0, h)
	l.Seq = 5
	f.checkLinearizable(t.Context(), 0, h)
	checkFindings(t, f, "what a read has seen the next one sees too", stale)
}
