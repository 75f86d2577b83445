package agent

import (
	"encoding/json"
	"maps"
	"sync"

	"github.com/rollcall/rollcall/internal/catalog"
)

// findSenders returns the probes of the files that send secrets.
func (f *files) findSenders() (senders []*catalog.Probe) {
	var checks []catalog.Check
	for _, s := range f.services {
		checks = append(checks, s.Checks()...)
	}
	for _, c := range f.checks {
		checks = append(checks, c.Check)
	}

	for _, c := range checks {
		if c.Probe != nil && c.Probe.SendsSecrets() {
			senders = append(senders, c.Probe)
		}
	}
	return senders
}

// senderList has the probes of the files that send secrets. No other probe gets a secret, even if the
// data directory has one that asks for it.
type senderList struct {
	mu     sync.Mutex
	probes map[string]bool // by encodeProbe
}

func (l *senderList) add(senders []*catalog.Probe) {
	l.mu.Lock()
	defer l.mu.Unlock()

	all := encodeProbes(senders)
	maps.Copy(all, l.probes)
	l.probes = all
}

func (l *senderList) set(senders []*catalog.Probe) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.probes = encodeProbes(senders)
}

func (l *senderList) contains(p *catalog.Probe) bool {
	key := encodeProbe(p)

	l.mu.Lock()
	defer l.mu.Unlock()
	return l.probes[key]
}

func encodeProbes(probes []*catalog.Probe) map[string]bool {
	encoded := make(map[string]bool)
	for _, p := range probes {
		encoded[encodeProbe(p)] = true
	}
	return encoded
}

// encodeProbe returns a text that is the same for a probe and for its stored copy.
func encodeProbe(p *catalog.Probe) string {
	data, _ := json.Marshal(p) // cannot fail for this type
	return string(data)
}
