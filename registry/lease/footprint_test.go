package lease_test

import (
	"runtime"
	"testing"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/record"
)

// A lease takes at most 300 bytes of live heap, with all indexes and its deadline.
func TestLeasesAreSmall(t *testing.T) {
	const n = 20_000
	r := NewReplica("n1")
	r.Apply(Position{Index: 1, Term: 1}, &Entry{Commands: []Command{&Serve{Term: 1, Retention: Retention{History: history.Limits{EventMax: 1}}}}}, 0)
	before := testbed.Heap()
	testbed.Populate(t, r, n, 10_000)
	r.Flush(func(record.Kind, []byte, []byte) {})
	each := (testbed.Heap() - before) / n
	t.Logf("%d bytes a lease", each)
	if each > 300 {
		t.Errorf("a lease costs %d bytes", each)
	}
	runtime.KeepAlive(r)
}
