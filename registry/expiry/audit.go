package expiry

// Counts describes the inner state of a Tracker, for tests.
type Counts struct {
	Node             string
	Scheduled, Pings int // leases in the wheel, and pinged leases outside it
}

// Audit returns the counts of a tracker. It is for tests.
func Audit(d *Tracker) Counts {
	return Counts{Node: d.node, Scheduled: d.wheel.Len(), Pings: d.pings.Len()}
}

// AuditScope returns how many live and recently expired leases count for the Protection of a service. It is for tests.
func AuditScope(d *Tracker, ns, service string) (living, expired int) {
	s := d.protector.scopeOf(serviceName{ns, service})
	living, _ = d.protector.countLeases(s)
	return living, s.expired.sum(d.core.ClusterMS)
}

// IsProtected reports whether a Protection covers a lease. It is for tests.
func IsProtected(d *Tracker, slot uint32) bool { return d.protector.protects(slot) }
