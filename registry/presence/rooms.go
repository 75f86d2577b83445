package presence

// Count has the numbers of a service or a namespace.
type Count struct{ Leases, Owners int }

// Count returns how many leases a service has, and how many distinct owners they have. With the
// service "" it counts the leases of the namespace, and the owners that are online.
func (r *Reader) Count(ns, service string) Count {
	if service == "" {
		return Count{Leases: int(r.leases.TallyOf(ns, "").Leases), Owners: r.online[ns]}
	}

	number, ok := r.leases.FindGroup(ns, service)
	if !ok {
		return Count{}
	}
	return Count{Leases: int(r.leases.Group(number).Leases), Owners: r.InGroup(number)}
}

// RoomCount is Count for the personal leases of a service.
func (r *Reader) RoomCount(ns, room string) Count {
	number, ok := r.leases.FindGroup(ns, room)
	if !ok {
		return Count{}
	}

	tally := r.group(number).personal
	return Count{Leases: tally.leases, Owners: tally.owners}
}

// HasOnlyRoom reports whether all leases of a service are personal.
func (r *Reader) HasOnlyRoom(ns, name string) bool {
	return r.RoomCount(ns, name).Leases == r.Count(ns, name).Leases
}

// Room returns how many people have a lease of a service, and a time since which somebody has had one. The
// service of a device's own lease is no room.
func (r *Reader) Room(ns, name string) (people int, since int64) {
	number, ok := r.leases.FindGroup(ns, name)
	if !ok || name == "" {
		return 0, 0
	}

	g := r.group(number)
	return len(g.leases) - g.devices, g.since
}

// PeopleIn returns the names of the people that Room counts, in no order.
func (r *Reader) PeopleIn(ns, room string) []string {
	number, ok := r.leases.FindGroup(ns, room)
	if !ok || room == "" {
		return nil
	}

	var names []string
	for o := range r.group(number).leases {
		if o.ownGroup != number+1 {
			names = append(names, o.name)
		}
	}
	return names
}
