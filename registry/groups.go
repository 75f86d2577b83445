package registry

// group counts the leases of one service of a namespace, or with service "" the leases of
// the namespace that have no service. It exists as long as it has leases.
type group struct {
	ns      *namespace
	service string
	counts  [Held + 1]uint32 // leases by state
	leaseTally
	instances instanceTally
	tickets   uint32            // leases of tickets
	owners    map[*owner]uint32 // leases by owner
	revision  uint64            // of the last change
	marks     mark
}

// leaseTally counts the leases of a group or a namespace.
type leaseTally struct {
	leases uint32
	held   uint32 // without children, which are held only by way of their parent
	// The leases that count for a Protection. held may have more than heldProtected, because a
	// leader of an earlier release holds the leases of tickets, too.
	protected, heldProtected uint32
}

type namespace struct {
	name     string
	services map[string]uint32 // numbers of its groups
	byName   order             // the same, sorted by service
	leaseTally
	online    uint32 // owners with a device
	irregular irregularNames
}

func (e *group) name() serviceName { return serviceName{e.ns.name, e.service} }

// groups gives each (namespace, service) with leases a number.
type groups struct {
	list       []group
	free       []uint32
	namespaces map[string]*namespace
	spellings  spellings // of namespaces

	withInstances int // groups that have an instance
}

func newGroups() *groups {
	return &groups{namespaces: make(map[string]*namespace), spellings: make(spellings)}
}

func (g *groups) at(number uint32) *group { return &g.list[number] }

func (g *groups) find(ns, service string) (uint32, bool) {
	n := g.namespaces[ns]
	if n == nil {
		return 0, false
	}
	number, ok := n.services[service]
	return number, ok
}

// countLease counts one more lease in the group of a service, and sets the group of the lease.
func (g *groups) countLease(ns, service string, l *lease) {
	number, ok := g.find(ns, service)
	if !ok {
		number = g.addGroup(ns, service)
	}
	l.group = number
	g.changeCount(l, l.state, 1)
	if e := g.at(number); l.byTicket() {
		e.tickets++
	} else if e.leases == e.tickets+1 {
		e.ns.irregular.countService(service, 1)
	}
}

// changeCount adds to the numbers that a lease in a state belongs to.
func (g *groups) changeCount(l *lease, state LeaseState, more int32) {
	e := g.at(l.group)
	e.counts[state] += uint32(more)
	g.countInstance(l, state, more)
	held, protected := state == Held && l.marks&(child|pinged) == 0, l.isProtectable()
	for _, t := range [...]*leaseTally{&e.leaseTally, &e.ns.leaseTally} {
		t.leases += uint32(more)
		if held {
			t.held += uint32(more)
		}
		if protected {
			t.protected += uint32(more)
		}
		if held && protected {
			t.heldProtected += uint32(more)
		}
	}
}

// moveLease counts a lease under the state that it is about to get.
func (g *groups) moveLease(l *lease, to LeaseState) {
	g.changeCount(l, l.state, -1)
	g.changeCount(l, to, 1)
}

func (g *groups) addGroup(ns, service string) uint32 {
	n := g.namespaces[ns]
	if n == nil {
		n = &namespace{name: ns, services: make(map[string]uint32), byName: order{id: g.serviceOf}}
		g.namespaces[ns] = n
		g.spellings.add(ns)
	}
	number := g.freeNumber()
	*g.at(number) = group{ns: n, service: service}
	n.services[service] = number
	n.byName.insert(newPosting(0, number), g.beforeService(service))
	return number
}

// serviceOf returns the service of a group in byName.
func (g *groups) serviceOf(p posting) string { return g.at(p.slot()).service }

// beforeService returns the place of a service in byName.
func (g *groups) beforeService(name string) before {
	return func(p posting, known string) bool {
		if known == "" {
			known = g.serviceOf(p)
		}
		return known < name
	}
}

func (g *groups) freeNumber() uint32 {
	if n := len(g.free); n > 0 {
		number := g.free[n-1]
		g.free = g.free[:n-1]
		return number
	}
	g.list = append(g.list, group{})
	return uint32(len(g.list) - 1)
}

// uncountLease counts one lease less in a group, and removes the group and its namespace
// when they are empty.
func (g *groups) uncountLease(l *lease) {
	number, e := l.group, g.at(l.group)
	g.changeCount(l, l.state, -1)
	if l.byTicket() {
		e.tickets--
	} else if e.leases == e.tickets {
		e.ns.irregular.countService(e.service, -1)
	}
	if e.leases > 0 {
		return
	}
	delete(e.ns.services, e.service)
	e.ns.byName.remove(newPosting(0, number), g.beforeService(e.service))
	if len(e.ns.services) == 0 {
		delete(g.namespaces, e.ns.name)
		g.spellings.remove(e.ns.name)
	}
	*e = group{}
	g.free = append(g.free, number)
}

// tallyOf returns the counts of a service, or with "" of a whole namespace.
func (g *groups) tallyOf(name serviceName) (t leaseTally) {
	if name.service == "" {
		if n := g.namespaces[name.ns]; n != nil {
			t = n.leaseTally
		}
	} else if number, ok := g.find(name.ns, name.service); ok {
		t = g.at(number).leaseTally
	}
	return t
}

// heldIn returns how many leases of a scope are held, without children.
func (g *groups) heldIn(name serviceName) int { return int(g.tallyOf(name).held) }

// protectedIn returns how many leases of a scope are protectable, and how many of those are held.
func (g *groups) protectedIn(name serviceName) (leases, held int) {
	t := g.tallyOf(name)
	return int(t.protected), int(t.heldProtected)
}

// Services counts the leases of each service of a namespace, by name: of those whose
// names come after one, at most limit. Leases without a service are not counted.
func (s *State) Services(ns, after string, limit int) (list []ServiceCount) {
	n := s.groups.namespaces[ns]
	if n == nil {
		return nil
	}
	n.byName.ascend(s.groups.beforeService(after), func(p posting) bool {
		g := s.groups.at(p.slot())
		if g.service == after { // "" stands for leases without a service
			return true
		}
		if len(list) >= limit {
			return false
		}
		list = append(list, ServiceCount{
			Service: g.service, Alive: int(g.counts[Alive]), Draining: int(g.counts[Draining]),
			Held: int(g.counts[Held]), Revision: g.revision, Owners: len(g.owners), Tickets: int(g.tickets),
		})
		return true
	})
	return list
}
