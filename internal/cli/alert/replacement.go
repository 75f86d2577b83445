package alert

import (
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/ticketid"
)

// contenderID matches the id that the SDK gives to a contender for a lock: NAME:HOST-RANDOM.
var contenderID = regexp.MustCompile(`^(.+:)[^:]*-[a-z2-7]{10}$`)

// poolOf names the instances that can replace each other: the contenders for a lock, or the members
// of a service whose ids begin with the same word. So web-x7k2p can replace web-9fq4z, but the job
// report cannot replace the job backup. Words with a digit count as equal, because programs
// generate them. The leases of tickets replace only those of the same owner. It returns "" for an
// instance that only its own id brings back.
func poolOf(id, service, owner string, pinged bool) string {
	if pinged {
		return ""
	}
	if service == "" {
		if match := contenderID.FindStringSubmatch(id); match != nil {
			return match[1]
		}
		return ""
	}
	if ticketid.Matches(id, owner) {
		return service + "/" + owner
	}
	word := id
	if end := strings.IndexAny(id, "-_.:@"); end >= 0 {
		word = id[:end]
	}
	if strings.ContainsAny(word, "0123456789") {
		return service
	}
	return service + " " + word
}

// maxMoves is how many arrivals and departures a tracker remembers.
const maxMoves = 1000

// move is an arrival that has replaced nobody, or a departure that was no death.
type move struct {
	kind     moveKind
	pool, id string
	at       wire.Time
}

type moveKind int

const (
	starting moveKind = iota // it has registered, but has yet to pass its check
	arrived
	returned // it has departed before, so it is no newcomer, but the next run of another job
	departed
)

func (t *tracker) addMove(m move) {
	if len(t.moves) == maxMoves {
		t.moves = t.moves[1:]
	}
	t.moves = append(t.moves, m)
}

// dropArrival forgets the arrival of an id, and reports whether it was still starting.
func (t *tracker) dropArrival(id string) (wasStarting bool) {
	i := slices.IndexFunc(t.moves, func(m move) bool { return m.kind != departed && m.id == id })
	if i < 0 {
		return false
	}
	wasStarting = t.moves[i].kind == starting
	t.moves = slices.Delete(t.moves, i, i+1)
	return wasStarting
}

func (t *tracker) hasMove(k moveKind, id string) bool {
	return slices.ContainsFunc(t.moves, func(m move) bool { return m.kind == k && m.id == id })
}

// death is a place in the queue of a pool.
type death struct {
	alert *Alert
	count int // of the alert at this death
}

// isOver reports whether the instance is back, or has a later place in a queue.
func (d death) isOver() bool { return d.alert.Phase != firing || d.alert.Count != d.count }

func (t *tracker) queueDeath(a *Alert) {
	if a.Pool != "" {
		t.deaths[a.Pool] = append(t.deaths[a.Pool], death{a, a.Count})
	}
}

func (t *tracker) pruneDeaths() {
	for pool, queue := range t.deaths {
		if t.deaths[pool] = slices.DeleteFunc(queue, death.isOver); len(t.deaths[pool]) == 0 {
			delete(t.deaths, pool)
		}
	}
}

// oldestDeath returns the alert of the instance of a pool that has been dead longest, or nil.
func (t *tracker) oldestDeath(pool string) *Alert {
	for _, d := range t.deaths[pool] {
		if !d.isOver() {
			return d.alert
		}
		t.deaths[pool] = t.deaths[pool][1:]
	}
	return nil
}

// noteDeparture handles an end that raises no alert. The next arrival in the pool fills that
// place first, so that the restart of a healthy instance does not pass for a replacement.
func (t *tracker) noteDeparture(c *wire.Certificate) {
	pool := poolOf(c.ID, c.Service, c.Owner, c.Pinged)
	if pool == "" || t.dropArrival(c.ID) {
		return
	}
	t.addMove(move{departed, pool, c.ID, c.At})
	if a := t.oldestDeath(pool); a != nil {
		a.Vacated++
		t.changed = true
	}
}

// noteArrival handles the registration of an id that was not dead, and its first passed check.
func (t *tracker) noteArrival(l *wire.Lease, now time.Time) {
	m := move{arrived, poolOf(l.ID, l.Service, l.Owner, l.Pinged), l.ID, l.GrantedAt}
	if m.pool == "" {
		return
	}
	if t.hasMove(departed, l.ID) {
		m.kind = returned
	}
	switch a := t.oldestDeath(m.pool); {
	case l.Check != nil:
		m.kind = starting
	case a == nil:
	case a.Vacated > 0:
		a.Vacated--
		t.changed = true
	case m.kind == arrived:
		t.replace(a, l.ID, now)
		return
	}
	t.addMove(m)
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
		case m.at <= c.LastRenewedAt || m.pool != a.Pool:
		case m.kind == departed:
			surplus--
		case m.kind == returned:
			surplus++
		case m.kind == arrived:
			newcomer, surplus = m.id, surplus+1
		}
	}
	if surplus > 0 && newcomer != "" {
		t.dropArrival(newcomer)
		t.replace(a, newcomer, now)
	}
}

// replace resolves a death, and passes its record on to the successor unless that has its own.
// The alert stays open for the grace period, so a successor that soon dies is no recovery.
func (t *tracker) replace(a *Alert, successor string, now time.Time) {
	t.resolve(a.key, successor+" has replaced "+a.Name, true, now)
	if proven := now.Add(t.Grace); a.Due.Before(proven) {
		a.Due = proven
	}
	if next := (key{kindDied, successor}); t.alerts[next] == nil {
		delete(t.alerts, a.key)
		a.key, t.alerts[next] = next, a
	}
}
