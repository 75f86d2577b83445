package peer

import (
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	foreignFor = time.Minute // how long a node of another cluster is remembered
	maxForeign = 256
)

// foreignBook remembers the nodes of other clusters with which a connection was refused. The
// zero value is ready.
type foreignBook struct {
	mu   sync.Mutex
	seen map[string]time.Time // by server id
}

// note records the other side of a hello if it belongs to another cluster.
func (b *foreignBook) note(other, self Identity) {
	if clusterFault(other, self) == "" {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.seen == nil {
		b.seen = make(map[string]time.Time)
	}
	b.forgetOld()
	if _, known := b.seen[other.ServerID()]; known || len(b.seen) < maxForeign {
		b.seen[other.ServerID()] = time.Now()
	}
}

func (b *foreignBook) forgetOld() {
	maps.DeleteFunc(b.seen, func(_ string, at time.Time) bool { return time.Since(at) > foreignFor })
}

// ForeignServers returns the server ids of the nodes of other clusters with which a connection
// was refused in the last minute, whichever side had dialled.
func (p *Port) ForeignServers() []string {
	p.foreign.mu.Lock()
	defer p.foreign.mu.Unlock()
	p.foreign.forgetOld()
	return slices.Collect(maps.Keys(p.foreign.seen))
}
