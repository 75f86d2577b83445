package rollcalltest_test

import (
	"testing"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
)

// BenchmarkNew measures the time from New to the first granted lease.
func BenchmarkNew(b *testing.B) {
	for b.Loop() {
		t := &fakeTest{TB: b}
		register(b, rollcalltest.New(t).Client(), clientsdk.Registration{ID: "web-1"})
		b.StopTimer()
		t.end()
		b.StartTimer()
	}
}
