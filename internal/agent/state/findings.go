package state

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/sorting"
)

// noteResult notes a probe, a report or the end of a TTL. A failed probe may not have seen every
// certificate, so it cannot show a renewal.
func (s *Store) noteResult(m *monitor, status string, certificate time.Time) {
	if status == catalog.Critical && !m.certificate.IsZero() && (certificate.IsZero() || certificate.After(m.certificate)) {
		certificate = m.certificate
	}
	if !certificate.Equal(m.certificate) || !m.hasResult && m.key == s.nodeKey {
		s.saveWithin(0)
		s.published.changed.Broadcast()
	}
	m.hasResult, m.certificate = true, certificate
}

// Findings returns the pairs that the lease of the machine shall have in its meta, empty ones included.
//
// A critical check of the machine becomes a failure only outside maintenance, and only if the machine runs no services.
func (s *Store) Findings() map[string]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var expiries []catalog.Expiry
	for _, m := range s.monitors {
		if p := m.check.Probe; p != nil && p.TLSWarnDays > 0 && !m.certificate.IsZero() {
			id := catalog.IDOfKey(m.key)
			if m.key == s.nodeKey {
				id = catalog.MachineID(s.cfg.Node)
			}
			expiries = append(expiries, catalog.Expiry{ID: id, At: m.certificate})
		}
	}
	sorting.Func(expiries, func(a, b catalog.Expiry) int { return cmp.Or(a.At.Compare(b.At), cmp.Compare(a.ID, b.ID)) })
	named := make(map[string]bool)
	meta := catalog.CertificateMeta(slices.DeleteFunc(expiries, func(x catalog.Expiry) (again bool) {
		again, named[x.ID] = named[x.ID], true
		return again
	}))

	var failures []string
	node := s.local.records[s.nodeKey]
	counts := !s.runsServices() && node.FindCheck(catalog.NodeMaintenance) == nil
	for _, c := range node.Checks {
		m := s.monitors[c.ID]
		if counts && m.hasResult && m.failure == "" && c.Status == catalog.Critical {
			m.failure = strings.TrimSuffix(cmp.Or(c.Name, c.ID)+": "+cutText(strings.TrimSpace(c.Output), shortOutput), ": ")
			s.saveWithin(0)
		}
		if m.failure != "" {
			failures = append(failures, m.failure)
		}
	}
	meta[catalog.MetaFailedChecks] = strings.Join(failures, "; ")
	return meta
}

// runsServices reports whether the machine has a service that is not merely watched. The caller holds s.mu.
func (s *Store) runsServices() bool {
	for _, r := range s.local.records {
		if r.Service != nil && !r.IsWatched() {
			return true
		}
	}
	return false
}
