package gossip

import "github.com/rollcall/rollcall/gossip/gossiptest"

// Memory is a network in memory for tests.
//
// Deprecated: Use [gossiptest.Memory].
type Memory = gossiptest.Memory

// MemoryTransport is one host of a Memory.
//
// Deprecated: Use [gossiptest.MemoryTransport].
type MemoryTransport = gossiptest.MemoryTransport

// NewMemory returns an empty network.
//
// Deprecated: Use [gossiptest.NewMemory].
func NewMemory() *Memory { return gossiptest.NewMemory() }
