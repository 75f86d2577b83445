package boltfile

import (
	"testing"

	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// TestMappingsLeaveAddressesForMemory: a process with a small address space must not
// give nearly all of it to its databases.
func TestMappingsLeaveAddressesForMemory(t *testing.T) {
	if mappingFor(0) < RoomyMapping {
		testenv.Unavailable(t, "a 64-bit Unix without ulimit -v")
	}
	for allowed, want := range map[uint64]int64{
		1 << 30: tightMapping,
		8 << 30: 1 << 30,
		1 << 45: RoomyMapping,
	} {
		if got := mappingFor(allowed); got != want {
			t.Errorf("of %d bytes of addresses a database gets %d, want %d", allowed, got, want)
		}
	}
}
