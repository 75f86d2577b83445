package state

import (
	"time"

	"github.com/rollcall/rollcall/internal/catalog"
)

// Stats has the numbers for metrics.
type Stats struct {
	Services                   int
	Passing, Warning, Critical int    // checks
	Probes                     uint64 // that have ended since Open
}

// Stats counts the services, checks and probes.
func (s *Store) Stats() Stats {
	s.mu.Lock()
	defer s.mu.Unlock()
	checks := make(map[string]int)
	for _, m := range s.monitors {
		checks[m.check.Status]++
	}
	return Stats{len(s.local.records) - 1, checks[catalog.Passing], checks[catalog.Warning], checks[catalog.Critical], s.probes}
}

// CheckStats has the numbers of one check.
type CheckStats struct {
	ID, Type, Status string
	Service          string // its name; "" for a check of the machine
	Probes           ProbeStats
}

// ProbeStats describes the probes of a check since it was registered, or since Open.
type ProbeStats struct {
	Count, Failures uint64
	Took            time.Duration // the last one, without its wait for the pacer
}

func (p *ProbeStats) add(o outcome) {
	p.Count++
	p.Took = o.took
	if o.Status == catalog.Critical {
		p.Failures++
	}
}

// CheckStats returns the numbers of all checks but those of maintenance, in no order.
func (s *Store) CheckStats() []CheckStats {
	s.mu.Lock()
	defer s.mu.Unlock()

	all := make([]CheckStats, 0, len(s.monitors))
	for id, m := range s.monitors {
		if m.check.IsMaintenance() {
			continue
		}

		stats := CheckStats{ID: id, Type: m.check.Type, Status: m.check.Status, Probes: m.probes}
		if service := s.local.records[m.key].Service; service != nil {
			stats.Service = service.Service
		}
		all = append(all, stats)
	}
	return all
}
