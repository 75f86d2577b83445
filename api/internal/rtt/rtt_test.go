package rtt

import (
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

func TestRTTHintsAreBounded(t *testing.T) {
	h := New(10)
	for epoch := range uint64(100) {
		for range rttSamples + 3 {
			h.Add("ns", epoch, float64(epoch))
		}
		if rtt := h.Of(epoch); *rtt != (wire.RTT{Mean: float64(epoch), P95: float64(epoch)}) {
			t.Fatalf("epoch %d: %+v", epoch, rtt)
		}
	}
	if len(h.rings) != 10 {
		t.Errorf("%d hints are kept", len(h.rings))
	}
	h.Forget(99)
	if h.Of(99) != nil {
		t.Error("a forgotten hint")
	}
}

func TestLargeNamespaceDoesNotEvictTheRTTsOfASmallOne(t *testing.T) {
	h := New(100)
	for epoch := range uint64(5000) {
		h.Add("large", 100+epoch, 1)
		if epoch < 30 {
			h.Add("small", epoch, 1)
		}
	}
	for epoch := range uint64(30) {
		if h.Of(epoch) == nil {
			t.Fatalf("epoch %d was evicted", epoch)
		}
	}
	if h.Add("new", 99, 1); h.Of(99) == nil {
		t.Error("a new namespace finds no space")
	}
}
