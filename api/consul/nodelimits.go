package consul

import (
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

const (
	maxNodeBytes = 16 << 20 // of the records of one agent
	// maxGrownBytes is the size of all records of a namespace at which even stored ones must not
	// grow. Below it, a change of status is never refused.
	maxGrownBytes = catalog.MaxTotalBytes * 5 / 4
	measureEvery  = 5 * time.Second
)

func overQuota(ns string) error {
	return wire.NewProblem(wire.CodeQuotaExceeded, fmt.Sprintf("namespace %q has reached its quota of leases: deregister something, or raise namespace-leases", ns))
}

// checkNodeLimits refuses a plan that adds more than the node or its namespace may have.
func (s *Server) checkNodeLimits(p *nodePlan) error {
	cfg := p.fence.cfg
	var records, leases, bytes int // that the plan adds
	if p.anchor.isMissing() {
		records++
	}
	for _, u := range p.updates {
		old := u.readLease(u.hidden(u.key))
		if old != nil {
			records, bytes = records-1, bytes-len(old.Spec.Address)
		}
		if u.Record != nil {
			records, bytes = records+1, bytes+u.recordSize
		}
		if u.Record != nil && u.Record.Service != nil && u.readLease(u.public()) == nil {
			leases++
		}
	}
	var allRecords, allLeases, quota int
	s.node.View(func(r *registry.Replica, _ time.Duration) {
		allRecords, allLeases, quota = r.Presence().Count(cfg.recordNS(), "").Leases, r.Presence().Count(cfg.Namespace, "").Leases, int(r.Policy().Quotas().Leases)
	})
	mostBytes := maxGrownBytes
	if records > 0 {
		mostBytes = catalog.MaxTotalBytes
	}
	switch {
	case leases > 0 && quota > 0 && allLeases+leases > quota: // a transaction would pass it
		return overQuota(cfg.Namespace)
	case records > 0 && len(p.Keys)+records > wire.MaxNodeRecords, bytes > 0 && p.bytes+bytes > maxNodeBytes:
		return wire.NewProblem(wire.CodeQuotaExceeded, fmt.Sprintf("a node has at most %d registrations and %d MiB: deregister some", wire.MaxNodeRecords, maxNodeBytes>>20))
	case records > 0 && allRecords+records > catalog.MaxRecords,
		bytes > 0 && (allRecords+records) > catalog.MaxTotalBytes/catalog.MaxRecordBytes && !s.sizes.take(cfg, bytes, mostBytes):
		return wire.NewProblem(wire.CodeQuotaExceeded, fmt.Sprintf("a namespace has at most %d registrations and %d MiB: deregister some", catalog.MaxRecords, catalog.MaxTotalBytes>>20))
	}
	return nil
}

// recordSizes estimates the size of all records of each namespace in which agents write. A node
// has a mirror of at most one of them.
type recordSizes struct {
	mu     sync.Mutex
	recent map[string]*recordSize
}

type recordSize struct {
	measured time.Time
	bytes    int // with what this node has added since
}

// take adds bytes to the size of a namespace, unless that would exceed most.
func (s *recordSizes) take(cfg *Config, bytes, most int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.recent, func(_ string, size *recordSize) bool { return time.Since(size.measured) > measureEvery })
	size := s.recent[cfg.Namespace]
	if size == nil {
		size = &recordSize{measured: time.Now()}
		eachLease(cfg.Node, query.Query{NS: cfg.recordNS()}, func(l *lease.Lease) { size.bytes += len(l.Spec.Address) })
		if s.recent == nil {
			s.recent = make(map[string]*recordSize)
		}
		s.recent[cfg.Namespace] = size
	}
	if size.bytes+bytes > most {
		return false
	}
	size.bytes += bytes
	return true
}
