package state

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rollcall/rollcall/internal/agent/probe"
	"github.com/rollcall/rollcall/internal/catalog"
)

// The limits of an agent. The check of a maintenance does not count.
const (
	MaxServices   = 1000
	MaxChecks     = 2000
	MaxNodeChecks = 64 // without a service; a service has at most catalog.MaxChecks

	// MaxProbes is the number of HTTP, TCP, gRPC, DNS and script checks, and so of the probes in flight: each check
	// has at most one, and never waits for another to end.
	MaxProbes    = 1000
	MaxProbeRate = 200         // per second, by the intervals of the checks
	MinInterval  = time.Second // a shorter one is raised

	// MaxRecordBytes is the size of a registration as JSON. It leaves space for states and a maintenance.
	MaxRecordBytes = catalog.MaxRecordBytes - 16<<10
	MaxTotalBytes  = 8 << 20
)

func normalizeCheck(c *catalog.Check) error {
	c.Status, c.Output, c.CriticalSince = cmp.Or(c.Status, catalog.Critical), catalog.CutOutput(c.Output), 0
	switch {
	case !slices.Contains(catalog.Statuses, c.Status):
		return fmt.Errorf("the status is %q: want passing, warning or critical", c.Status)
	case c.Probe == nil:
		return nil
	case c.TTL != 0:
		return errors.New("want either a TTL, or HTTP, TCP or GRPC with an Interval")
	case c.Interval <= 0:
		return errors.New("HTTP, TCP and GRPC need an Interval, such as 10s")
	}
	c.Interval, c.Timeout, c.Expired, c.Type = max(c.Interval, MinInterval), max(c.Timeout, 0), false, c.Probe.CheckType()
	return probe.Validate(c.Probe)
}

// usage is what records take of the limits.
type usage struct {
	checks, probes int
	rate           time.Duration // probes per 1e9 s; whole numbers add up the same in any order
}

func (u *usage) add(c catalog.Check) {
	if !c.IsMaintenance() {
		u.checks++
	}
	if c.Probe != nil {
		u.probes++
		u.rate += 1e9 * time.Second / c.Interval
	}
}

// checkLimits returns an error if the store would exceed a limit with the draft.
func (s *Store) checkLimits(d *draft) error {
	if d.Record == nil {
		return nil
	}
	var u usage
	for _, c := range d.Record.Checks {
		u.add(c)
	}
	switch {
	case d.key == s.nodeKey && u.checks > MaxNodeChecks:
		return fmt.Errorf("%w: an agent has at most %d checks without a service: deregister some, or give them a ServiceID", catalog.ErrFull, MaxNodeChecks)
	case d.key != s.nodeKey && u.checks > catalog.MaxChecks:
		return fmt.Errorf("%w: a service has at most %d checks: deregister some", catalog.ErrInvalid, catalog.MaxChecks)
	case len(d.definition) > MaxRecordBytes:
		return fmt.Errorf("%w: it has %d bytes with its checks: shorten it to %d", catalog.ErrInvalid, len(d.definition), MaxRecordBytes)
	}
	for id, m := range s.monitors {
		if m.key != d.key && d.Record.FindCheck(id) == nil {
			u.add(m.check)
		}
	}
	size := len(d.definition) - len(s.definitions[d.key])
	for _, definition := range s.definitions {
		size += len(definition)
	}
	switch {
	case s.local.records[d.key] == nil && len(s.local.records)-1 >= MaxServices:
		return fmt.Errorf("%w: an agent has at most %d services: deregister some", catalog.ErrFull, MaxServices)
	case u.checks > MaxChecks:
		return fmt.Errorf("%w: an agent has at most %d checks: deregister some", catalog.ErrFull, MaxChecks)
	case u.probes > MaxProbes:
		return fmt.Errorf("%w: an agent has at most %d HTTP, TCP, gRPC, DNS and script checks: deregister some, or use TTL checks", catalog.ErrFull, MaxProbes)
	case u.rate > MaxProbeRate*1e9:
		return fmt.Errorf("%w: an agent runs at most %d probes per second: choose longer intervals", catalog.ErrFull, MaxProbeRate)
	case size > MaxTotalBytes:
		return fmt.Errorf("%w: the registrations of an agent have at most %d MiB: deregister some", catalog.ErrFull, MaxTotalBytes>>20)
	}
	return nil
}
