package lease

// Group counts the leases of one service of a namespace, or with Service "" the leases of the
// namespace that have no service. It exists as long as it has leases. Only the Table writes its fields.
type Group struct {
	ns      *namespace
	Service string
	ByState [Held + 1]uint32
	Tally
	Tickets  uint32 // leases of tickets
	Revision uint64 // of the last change
	stored   bool   // the store has a record of it
}

// NS returns the namespace of the group.
func (g *Group) NS() string { return g.ns.name }

// Tally counts the leases of a group or a namespace.
type Tally struct {
	Leases uint32
	Held   uint32 // without children, which are held only by way of their parent
	// These count the protectable leases. Held may exceed HeldProtected, because a leader of an
	// earlier release also holds the leases of tickets.
	Protected, HeldProtected uint32
}

type namespace struct {
	name     string
	services map[string]uint32 // numbers of its groups
	byName   order             // the same, sorted by service
	Tally
	irregular irregularNames
}

// groups gives each (namespace, service) with leases a number.
type groups struct {
	list       []Group
	free       []uint32
	namespaces map[string]*namespace
	spellings  spellings // of namespaces
}

func newGroups() groups {
	return groups{namespaces: make(map[string]*namespace), spellings: make(spellings)}
}

// Group returns the group with a number, such as Live.Group. The pointer is valid until the next change.
func (g *groups) Group(number uint32) *Group { return &g.list[number] }

// Groups returns all groups by number. An unused number has a zero Group, whose NS must not be called.
func (g *groups) Groups() []Group { return g.list }

// FindGroup returns the number of a service's group.
func (g *groups) FindGroup(ns, service string) (uint32, bool) {
	n := g.namespaces[ns]
	if n == nil {
		return 0, false
	}
	number, ok := n.services[service]
	return number, ok
}

// countLease counts one more lease in the group of a service, and sets the group of the lease.
func (g *groups) countLease(ns, service string, l *Live) {
	number, ok := g.FindGroup(ns, service)
	if !ok {
		number = g.addGroup(ns, service)
	}

	l.Group = number
	g.changeCount(l, l.State, 1)

	group := g.Group(number)
	if l.ByTicket() {
		group.Tickets++
	} else if group.Leases == group.Tickets+1 {
		// This is the group's first lease that is not a ticket's.
		group.ns.irregular.countService(service, 1)
	}
}

// changeCount adds delta to every count that includes a lease in this state.
func (g *groups) changeCount(l *Live, state State, delta int32) {
	group := g.Group(l.Group)
	group.ByState[state] += uint32(delta)

	held := state == Held && l.marks&(child|pinged) == 0
	protected := l.IsProtectable()
	for _, t := range [...]*Tally{&group.Tally, &group.ns.Tally} {
		t.Leases += uint32(delta)
		if held {
			t.Held += uint32(delta)
		}
		if protected {
			t.Protected += uint32(delta)
		}
		if held && protected {
			t.HeldProtected += uint32(delta)
		}
	}
}

// moveLease counts a lease under the state that it is about to get.
func (g *groups) moveLease(l *Live, to State) {
	g.changeCount(l, l.State, -1)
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
	*g.Group(number) = Group{ns: n, Service: service}
	n.services[service] = number
	n.byName.insert(newPosting(0, number), g.beforeService(service))
	return number
}

// serviceOf returns the service of a group in byName.
func (g *groups) serviceOf(p posting) string { return g.Group(p.slot()).Service }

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
	g.list = append(g.list, Group{})
	return uint32(len(g.list) - 1)
}

// uncountLease undoes countLease. It removes the group and its namespace when they are empty.
func (g *groups) uncountLease(l *Live) {
	number := l.Group
	group := g.Group(number)
	g.changeCount(l, l.State, -1)
	if l.ByTicket() {
		group.Tickets--
	} else if group.Leases == group.Tickets {
		// This was the group's last lease that is not a ticket's.
		group.ns.irregular.countService(group.Service, -1)
	}
	if group.Leases > 0 {
		return
	}

	delete(group.ns.services, group.Service)
	group.ns.byName.remove(newPosting(0, number), g.beforeService(group.Service))
	if len(group.ns.services) == 0 {
		delete(g.namespaces, group.NS())
		g.spellings.remove(group.NS())
	}

	*group = Group{}
	g.free = append(g.free, number)
}

// TallyOf returns the counts of a service, or with "" of a whole namespace.
func (g *groups) TallyOf(ns, service string) (t Tally) {
	if service == "" {
		if n := g.namespaces[ns]; n != nil {
			t = n.Tally
		}
	} else if number, ok := g.FindGroup(ns, service); ok {
		t = g.Group(number).Tally
	}
	return t
}

// HeldIn returns Tally.Held of a service, or with "" of a whole namespace.
func (g *groups) HeldIn(ns, service string) int { return int(g.TallyOf(ns, service).Held) }

// sumHeld adds up Tally.Held of all namespaces.
func (g *groups) sumHeld() (count int) {
	for _, n := range g.namespaces {
		count += int(n.Held)
	}
	return count
}

// HasNamespace reports whether a namespace has leases.
func (g *groups) HasNamespace(ns string) bool { return g.namespaces[ns] != nil }

// CountNamespaces returns how many namespaces have leases.
func (g *groups) CountNamespaces() int { return len(g.namespaces) }

// EachNamespace calls f with the namespaces that have leases, in no particular order.
func (g *groups) EachNamespace(f func(ns string)) {
	for ns := range g.namespaces {
		f(ns)
	}
}

// VisitServices visits the groups of a namespace, sorted by service, until visit returns false. It
// starts after the given service, so it never visits the group without a service.
func (g *groups) VisitServices(ns, after string, visit func(number uint32) bool) {
	if n := g.namespaces[ns]; n != nil {
		// Appending a zero byte gives the least name that is greater than after.
		n.byName.ascend(g.beforeService(after+"\x00"), func(p posting) bool { return visit(p.slot()) })
	}
}
