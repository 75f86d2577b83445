package lease

// Group counts the leases of one service of a namespace, or with Service "" the leases of the
// namespace that have no service. It exists as long as it has leases. Only the Table writes its fields.
type Group struct {
	ns      *namespace
	Service string
	ByState [Held + 1]uint32
	Tally
	Instances Instances
	Tickets   uint32 // leases of tickets
	Revision  uint64 // of the last change
	stored    bool   // the store has a record of it
}

// NS returns the namespace of the group.
func (e *Group) NS() string { return e.ns.name }

// Tally counts the leases of a group or a namespace.
type Tally struct {
	Leases uint32
	Held   uint32 // without children, which are held only by way of their parent
	// The leases that are protectable. Held may have more than HeldProtected, because a
	// leader of an earlier release holds the leases of tickets, too.
	Protected, HeldProtected uint32
}

// Instances counts the instances of a group; see Details.IsInstance.
type Instances struct {
	All, Alive      uint32
	Jobs, AliveJobs uint32 // of those, the pinged ones without an address or a port
	First           uint64 // the lowest epoch that was counted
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

	withInstances int // groups that have an instance
}

func newGroups() groups {
	return groups{namespaces: make(map[string]*namespace), spellings: make(spellings)}
}

// Group returns the group of a number, such as Lease.Group. The pointer is valid until the next change.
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
	if e := g.Group(number); l.ByTicket() {
		e.Tickets++
	} else if e.Leases == e.Tickets+1 {
		e.ns.irregular.countService(service, 1)
	}
}

// changeCount adds to the numbers that a lease in a state belongs to.
func (g *groups) changeCount(l *Live, state State, more int32) {
	e := g.Group(l.Group)
	e.ByState[state] += uint32(more)
	g.countInstance(l, state, more)
	held, protected := state == Held && l.marks&(child|pinged) == 0, l.IsProtectable()
	for _, t := range [...]*Tally{&e.Tally, &e.ns.Tally} {
		t.Leases += uint32(more)
		if held {
			t.Held += uint32(more)
		}
		if protected {
			t.Protected += uint32(more)
		}
		if held && protected {
			t.HeldProtected += uint32(more)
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

// uncountLease counts one lease less in a group, and removes the group and its namespace
// when they are empty.
func (g *groups) uncountLease(l *Live) {
	number, e := l.Group, g.Group(l.Group)
	g.changeCount(l, l.State, -1)
	if l.ByTicket() {
		e.Tickets--
	} else if e.Leases == e.Tickets {
		e.ns.irregular.countService(e.Service, -1)
	}
	if e.Leases > 0 {
		return
	}
	delete(e.ns.services, e.Service)
	e.ns.byName.remove(newPosting(0, number), g.beforeService(e.Service))
	if len(e.ns.services) == 0 {
		delete(g.namespaces, e.NS())
		g.spellings.remove(e.NS())
	}
	*e = Group{}
	g.free = append(g.free, number)
}

// countInstance adds to the tally of a lease's group if the lease is an instance.
func (g *groups) countInstance(l *Live, state State, more int32) {
	e := g.Group(l.Group)
	if e.Service == "" || l.marks&related != 0 && !l.Packed.Details().IsInstance() {
		return
	}
	t := &e.Instances
	g.withInstances -= int(min(t.All, 1))
	t.All += uint32(more)
	g.withInstances += int(min(t.All, 1))
	if state == Alive {
		t.Alive += uint32(more)
	}
	if l.IsPinged() && l.Port == 0 && !l.Packed.Details().HasAddress() {
		if t.Jobs += uint32(more); state == Alive {
			t.AliveJobs += uint32(more)
		}
	}
	if t.First == 0 || l.Epoch < t.First {
		t.First = l.Epoch
	}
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

// HeldIn returns the Held of TallyOf.
func (g *groups) HeldIn(ns, service string) int { return int(g.TallyOf(ns, service).Held) }

// sumHeld adds up Tally.Held of all namespaces.
func (g *groups) sumHeld() (count int) {
	for _, n := range g.namespaces {
		count += int(n.Held)
	}
	return count
}

// CountLiveServices returns how many groups have an instance.
func (g *groups) CountLiveServices() int { return g.withInstances }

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

// VisitServices visits the groups of a namespace whose services come after one, by service, until
// visit returns false. So it never visits the group without a service.
func (g *groups) VisitServices(ns, after string, visit func(number uint32) bool) {
	if n := g.namespaces[ns]; n != nil {
		// No name lies between after and this one.
		n.byName.ascend(g.beforeService(after+"\x00"), func(p posting) bool { return visit(p.slot()) })
	}
}
