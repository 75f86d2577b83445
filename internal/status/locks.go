package status

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/protocol/lockname"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/lock"
)

// lockState returns the state of a lock that is in use.
func lockState(holders int) string {
	if holders == 0 {
		return thing.Blocked
	}
	return thing.Held
}

// visitLocks visits the next locks after a key, and returns the key after which more may follow, or "".
func visitLocks(r *registry.Replica, ns, after string, visit func(*lock.Summary)) (next string) {
	left := stepSize
	r.Locks().List(ns, after, func(l lock.Summary) bool {
		visit(&l)
		if left -= 1 + len(l.Holders)/cheapPerThing; left <= 0 {
			next = l.Name
		}
		return next == ""
	})
	return next
}

func lockKeys(r *registry.Replica, ns, after string, _ *Query) (keys []string, next string) {
	next = visitLocks(r, ns, after, func(l *lock.Summary) { keys = append(keys, l.Name) })
	return keys, next
}

// LockName returns the name of a lock that is in use, or "" if the name is its key or no contender has given it.
func LockName(r *registry.Replica, ns, key string) string {
	if !strings.Contains(key, "~") { // every key that differs from its name has a hash
		return ""
	}

	var first string
	switch usage := r.Locks().Usage(core.Identity{NS: ns, ID: key}, 1); {
	case usage.Holders > 0:
		first = usage.FirstHolders[0]
	case usage.Blocked > 0:
		first = r.Locks().Status(ns, key, 0).Blocked[0].ID
	}

	spec, _ := r.Query().LatestSpec(ns, first)
	return LockNameIn(first, &spec)
}

// LockNameIn is LockName for the lock of one contender.
func LockNameIn(id string, spec *lease.Spec) string {
	if name := spec.MetaValue(lockname.MetaKey); name != lock.Name(id) && incident.LockNameOf(id, name) == name {
		return name
	}
	return ""
}

func findLock(r *registry.Replica, ns, key string) (wire.Thing, bool) {
	usage := r.Locks().Usage(core.Identity{NS: ns, ID: key}, 1)
	t := wire.Thing{NS: ns, ThingRef: wire.ThingRef{Kind: thing.Lock, State: lockState(usage.Holders)}, ID: key, Count: usage.Holders, Waiting: usage.Waiters}

	var first string
	switch {
	case usage.Holders > 0:
		first, t.Since = usage.FirstHolders[0], wire.Time(r.Locks().HeldSince(ns, key))
		t.Reason = "held by " + cmp.Or(lockname.Host(first), first)
	case usage.Blocked > 0:
		first, t.Reason = r.Locks().Status(ns, key, 0).Blocked[0].ID, "its last holder was ended by somebody else, and may still be working"
	default:
		return wire.Thing{}, false
	}

	if usage.Holders > 1 {
		t.Reason += fmt.Sprintf(" and %d more", usage.Holders-1)
	}
	if usage.Waiters > 0 {
		t.Reason += fmt.Sprintf(", %d waiting", usage.Waiters)
	}

	spec, _ := r.Query().LatestSpec(ns, first)
	t.Name = incident.LockNameOf(first, spec.MetaValue(lockname.MetaKey))
	return t, true
}
