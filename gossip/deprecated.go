package gossip

import "github.com/rollcall/rollcall/gossip/gossiptest"

// Memory is a network in memory for tests.
//
// Deprecated: Use [gossiptest.Memory].
type Memory struct{ *gossiptest.Memory }

// MemoryTransport is one host of a Memory.
//
// Deprecated: Use [gossiptest.MemoryTransport].
type MemoryTransport struct{ *gossiptest.MemoryTransport }

// NewMemory returns an empty network.
//
// Deprecated: Use [gossiptest.NewMemory].
func NewMemory() *Memory { return &Memory{gossiptest.NewMemory()} }

// Transport adds a host to the network, see [gossiptest.Memory.Transport].
func (m *Memory) Transport(addr string) *MemoryTransport {
	return &MemoryTransport{m.Memory.Transport(addr)}
}
