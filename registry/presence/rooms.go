package presence

// Count has the numbers of a service or a namespace.
type Count struct{ Leases, Owners int }

// Count returns how many leases a service has, and how many distinct owners they have. With the
// service "" it counts the leases of the namespace, and the owners that are online.
func (r *Reader) Count(ns, service string) Count {
	if service == "" {
		return Count{int(r.leases.TallyOf(ns, "").Leases), r.Online(ns)}
	}
	if number, ok := r.leases.FindGroup(ns, service); ok {
		return Count{int(r.leases.Group(number).Leases), r.InGroup(number)}
	}
	return Count{}
}

// RoomCount is Count for the personal leases of a service.
func (r *Reader) RoomCount(ns, room string) (c Count) {
	if number, ok := r.leases.FindGroup(ns, room); ok {
		c.Leases, c.Owners = r.PersonalIn(number)
	}
	return c
}

// HasOnlyRoom reports whether all leases of a service are personal.
func (r *Reader) HasOnlyRoom(ns, name string) bool {
	return r.RoomCount(ns, name).Leases == r.Count(ns, name).Leases
}

// Room returns how many people have a lease of a service, and a time since which somebody has had one. The
// service of a device's own lease is no room.
func (r *Reader) Room(ns, name string) (people int, since int64) {
	if number, ok := r.leases.FindGroup(ns, name); ok && name != "" {
		return r.groupRoom(number)
	}
	return 0, 0
}

// peopleInGroup returns the names of the people that Room counts, in no order.
func (r *Reader) PeopleIn(ns, room string) []string {
	if number, ok := r.leases.FindGroup(ns, room); ok && room != "" {
		return r.peopleInGroup(number)
	}
	return nil
}
