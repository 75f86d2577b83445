package lease

// Instances returns how many instances of a service are in the state Alive, and how many it
// has in any state.
func (r *Reader) Instances(ns, service string) (alive, all int) {
	number, ok := r.FindGroup(ns, service)
	if !ok {
		return 0, 0
	}
	t := r.Group(number).Instances
	return int(t.Alive), int(t.All)
}

// JobInstances returns how many of the Instances of a service are jobs: pinged, and without an address or a port.
func (r *Reader) JobInstances(ns, service string) (alive, all int) {
	number, ok := r.FindGroup(ns, service)
	if !ok {
		return 0, 0
	}
	t := r.Group(number).Instances
	return int(t.AliveJobs), int(t.Jobs)
}
