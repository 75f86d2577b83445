package alert

import (
	"cmp"
	"regexp"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// contenderID matches the id that the SDK gives to a contender for a lock: NAME:HOST-RANDOM.
var contenderID = regexp.MustCompile(`^(.+:)[^:]*-[a-z2-7]{10}$`)

// poolOf names the instances that can replace each other: the contenders for a lock, or the members
// of a service. It returns "" for an instance that only its own id brings back, such as one of
// the unrelated jobs that ping under the service cron.
func poolOf(id, service string, pinged bool) string {
	if pinged {
		return ""
	}
	if match := contenderID.FindStringSubmatch(id); match != nil && service == "" {
		return match[1]
	}
	return service
}

// maxMoves is how many arrivals and departures a tracker remembers.
const maxMoves = 1000

// move is an arrival that has replaced nobody, or a departure that was no death.
type move struct {
	pool, id string
	at       wire.Time
	departed bool
}

func (t *tracker) addMove(m move) {
	if len(t.moves) == maxMoves {
		t.moves = t.moves[1:]
	}
	t.moves = append(t.moves, m)
}

// dropArrival forgets the arrival of an id, and reports whether there was one.
func (t *tracker) dropArrival(id string) bool {
	before := len(t.moves)
	t.moves = slices.DeleteFunc(t.moves, func(m move) bool { return m.id == id && !m.departed })
	return len(t.moves) < before
}

// oldestDeath returns the alert of the instance of a pool that has been dead longest, or nil.
func (t *tracker) oldestDeath(pool string) (oldest *Alert) {
	for _, a := range t.alerts {
		if a.Pool == pool && a.Phase == firing &&
			(oldest == nil || cmp.Or(cmp.Compare(a.DiedAt, oldest.DiedAt), cmp.Compare(a.Name, oldest.Name)) < 0) {
			oldest = a
		}
	}
	return oldest
}

// noteDeparture handles an end that raises no alert. The next arrival in the pool fills that
// place first, so that the restart of a healthy instance does not pass for a replacement.
func (t *tracker) noteDeparture(c *wire.Certificate) {
	pool := poolOf(c.ID, c.Service, c.Pinged)
	if pool == "" {
		return
	}
	t.dropArrival(c.ID)
	t.addMove(move{pool, c.ID, c.At, true})
	if a := t.oldestDeath(pool); a != nil {
		a.Vacated++
		t.changed = true
	}
}

// noteArrival handles the registration of an id that was not dead. An id that has left before is
// no newcomer, but the next run of another job.
func (t *tracker) noteArrival(l *wire.Lease, now time.Time) {
	pool := poolOf(l.ID, l.Service, l.Pinged)
	if pool == "" {
		return
	}
	switch a := t.oldestDeath(pool); {
	case a == nil:
	case a.Vacated > 0:
		a.Vacated--
		t.changed = true
	case !slices.ContainsFunc(t.moves, func(m move) bool { return m.departed && m.id == l.ID }):
		t.replace(a, l.ID, now)
		return
	}
	t.addMove(move{pool, l.ID, l.GrantedAt, false})
}

// findEarlyReplacement looks for an instance that arrived while the dead one was silent. A
// scheduler often starts the next pod before the lease of the crashed one has expired.
func (t *tracker) findEarlyReplacement(a *Alert, c *wire.Certificate, now time.Time) {
	if a.Pool == "" || c.Cause != "expired" || c.LastSeq == 0 || c.LastRenewedAt == 0 {
		return
	}
	newcomer, surplus := "", 0
	for _, m := range t.moves {
		switch {
		case m.pool != a.Pool || m.at <= c.LastRenewedAt:
		case m.departed:
			surplus--
		default:
			newcomer, surplus = m.id, surplus+1
		}
	}
	if surplus > 0 {
		t.dropArrival(newcomer)
		t.replace(a, newcomer, now)
	}
}

// replace resolves a death, and passes its record on to the successor unless that has its own.
func (t *tracker) replace(a *Alert, successor string, now time.Time) {
	t.resolve(a.key, successor+" has replaced "+a.Name, true, now)
	if next := (key{kindDied, successor}); t.alerts[next] == nil {
		delete(t.alerts, a.key)
		a.key, t.alerts[next] = next, a
	}
}
