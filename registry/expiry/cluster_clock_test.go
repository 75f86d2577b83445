package expiry_test

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/mail"
)

func TestClusterNow(t *testing.T) {
	b := testbed.NewBench(t)
	b.R.Expiry().Tick(0)
	tick := func(d time.Duration) {
		for end := b.Mono + d; b.Mono < end; {
			b.Mono += expiry.TickEvery
			b.R.Expiry().Tick(b.Mono)
		}
	}
	short := testbed.NewSend(1)
	short.TTL = 2000
	b.Send(short)
	sent := b.ClusterMS()
	tick(1980 * time.Millisecond)
	if b.R.NeedsEntry(b.Mono) {
		t.Error("overdue too early")
	}
	tick(expiry.TickEvery)
	if !b.R.NeedsEntry(b.Mono) {
		t.Error("not overdue")
	}
	if got := b.R.ClusterNow(b.Mono + 7*time.Millisecond); got != sent+2007 {
		t.Errorf("%d ms after", got-sent)
	}
	tick(time.Minute)
	if got := b.R.ClusterNow(b.Mono); got != sent+expiry.MaxAheadMS {
		t.Errorf("runs ahead by %d ms", got-sent)
	}
	b.Entry()
	if got := b.R.ClusterNow(b.Mono); got != b.ClusterMS() {
		t.Errorf("right after an entry %d ms ahead", got-b.ClusterMS())
	}
	b.PassTime(time.Second)
	if b.State(1) != "expired" || b.R.NeedsEntry(b.Mono) {
		t.Errorf("it is %s, overdue %v", b.State(1), b.R.NeedsEntry(b.Mono))
	}
	b.Limits(mail.Limits{TombstoneMS: 1000})
	tick(900 * time.Millisecond)
	if b.R.NeedsEntry(b.Mono) {
		t.Error("a tombstone is worth an entry too early")
	}
	tick(time.Second)
	if !b.R.NeedsEntry(b.Mono) {
		t.Error("a tombstone is kept too long")
	}
}
