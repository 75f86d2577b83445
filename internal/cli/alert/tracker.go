package alert

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// Rules say what counts as trouble.
type Rules struct {
	// On has the troubles of single instances that raise an alert: "died" or single causes of
	// a death, and "critical".
	On []string
	// Owned includes leases that have an owner, which are people's devices and memberships.
	Owned bool
	// Minimums has the least number of instances in the state alive, by service.
	Minimums map[string]int
	// Grace is how long a service may be below its minimum, a new instance may be critical, and
	// a replacement must stay alive.
	Grace time.Duration
	// ForgetAfter is when the alert of a dead instance ends if nothing has come back.
	ForgetAfter time.Duration
}

// tracker raises and resolves the alerts of a book by the changes of a watch.
type tracker struct {
	Rules
	book

	position *uint64 // the book reflects all events up to this revision; nil before the first snapshot

	// serving has the ids in the state alive, for each service with a minimum. It begins with the
	// snapshot at listedAt, which after a restart is later than position.
	serving  map[string]map[string]bool
	listedAt *uint64
	listing  *listing // nil unless a snapshot is incomplete

	moves  []move             // oldest first
	deaths map[string][]death // by pool, oldest first
}

// listing is what the parts of a snapshot have shown so far.
type listing struct {
	serving map[string]map[string]bool
	alerted map[string]bool // the live ids that have a critical alert
}

func newTracker(rules Rules, saved State, minFiring time.Duration, now time.Time) *tracker {
	t := &tracker{Rules: rules, book: book{alerts: map[key]*Alert{}, minFiring: minFiring}, position: saved.Revision}
	t.deaths = map[string][]death{}
	for _, a := range saved.Alerts {
		if a == nil || !slices.Contains(kinds, a.Kind) {
			continue
		}
		if t.alerts[a.key] = a; a.isNews() {
			t.noteNews(now)
		}
		if want := rules.Minimums[a.Name]; want == 0 && (a.Kind == kindBelow || a.Kind == kindEmpty) {
			t.resolve(a.key, a.Name+" no longer has a minimum", false, now)
		}
	}
	for _, a := range slices.SortedStableFunc(slices.Values(t.list()), func(x, y *Alert) int { return cmp.Compare(x.DiedAt, y.DiedAt) }) {
		t.queueDeath(a)
	}
	return t
}

func (t *tracker) advance(now time.Time) {
	t.book.advance(now)
	t.pruneDeaths()
}

func (t *tracker) apply(c *clientsdk.Change, now time.Time) {
	switch c.Type {
	case wire.EventSnapshot:
		t.applySnapshot(c, now)
		return
	case wire.EventBookmark:
	default:
		t.applyEvent(&c.Event, now)
	}
	t.position = new(c.Revision)
}

// applySnapshot takes a part of a snapshot. The first snapshot after a restart only counts the
// instances, because the events since the saved position follow. Any later one stands for a gap.
func (t *tracker) applySnapshot(c *clientsdk.Change, now time.Time) {
	if t.listing == nil || c.Restarted {
		t.listing = &listing{serving: map[string]map[string]bool{}, alerted: map[string]bool{}}
		for service := range t.Minimums {
			t.listing.serving[service] = map[string]bool{}
		}
	}
	first, gap := t.position == nil, t.listedAt != nil
	for i := range c.Leases {
		l := &c.Leases[i]
		if ids := t.listing.serving[l.Service]; ids != nil && isServing(l) {
			ids[l.ID] = true
		}
		if gap || l.Check != nil {
			var grace time.Duration
			if !first { // a new instance keeps the rest of its grace period
				grace = min(max(0, l.GrantedAt.Time().Add(t.Grace).Sub(now)), t.Grace)
			}
			t.noteLive(l, grace, now)
		}
		if t.alerts[key{kindCritical, l.ID}] != nil {
			t.listing.alerted[l.ID] = true
		}
	}
	if c.More {
		return
	}
	if gap {
		t.noteGap(now)
	}
	if first || gap {
		t.position = new(c.Revision)
	}
	t.serving, t.listing, t.listedAt = t.listing.serving, nil, new(c.Revision)
	grace := t.Grace
	if first { // nobody knows for how long it has been so
		grace = 0
	}
	for service := range t.Minimums {
		t.checkMinimum(service, grace, now)
	}
}

func (t *tracker) noteGap(now time.Time) {
	for k := range t.alerts {
		if k.Kind == kindCritical && !t.listing.alerted[k.Name] {
			t.resolve(k, k.Name+" is no longer registered", false, now)
		}
	}
	t.moves = nil
	t.raise(key{Kind: kindGap}, "", "", "Deaths may have been missed: the cluster no longer keeps all events since the last one that "+
		"the notifier saw, or was restored or bootstrapped again. The dashboard shows what is down", 0, now)
	t.resolve(key{Kind: kindGap}, "", false, now)
}

const stateAlive = "alive"

func (t *tracker) applyEvent(e *wire.Event, now time.Time) {
	switch c := e.Certificate; {
	case e.Lease != nil && !e.LeavesFilter:
		var grace time.Duration
		if e.Type == "registered" || e.Type == "replaced" {
			grace = t.Grace // a Consul check is critical until it has passed once
		}
		if e.Type == "registered" && t.covers(e.Lease.Owner) && !t.isDead(e.ID) {
			t.noteArrival(e.Lease, now)
		} else if e.Lease.Check == nil && t.hasMove(starting, e.ID) {
			t.dropArrival(e.ID)
			t.noteArrival(e.Lease, now)
		}
		t.noteLive(e.Lease, grace, now)
	case c.Died() && t.covers(c.Owner) && (slices.Contains(t.On, string(kindDied)) || slices.Contains(t.On, c.Cause)):
		t.resolve(key{kindCritical, e.ID}, "", false, now) // the death says it all
		t.noteDeath(c, now)
	default:
		t.resolve(key{kindCritical, e.ID}, e.ID+" is gone", false, now)
		if c != nil && t.covers(c.Owner) {
			t.noteDeparture(c)
		}
		if c != nil && c.Pinged && c.Cause == "left" && !c.Failed {
			t.retire(key{kindDied, e.ID}, now)
		}
	}
	if t.listedAt != nil && e.Revision > *t.listedAt {
		t.countInstance(e, now)
	}
}

func (t *tracker) covers(owner string) bool { return owner == "" || t.Owned }

// isServing reports whether a lease counts towards the minimum of its service.
func isServing(l *wire.Lease) bool { return l.State == stateAlive && !l.ByTicket() }

func (t *tracker) isDead(id string) bool {
	a := t.alerts[key{kindDied, id}]
	return a != nil && a.Phase == firing
}

// noteLive handles a lease that is registered. A dead id is back once it has no critical check.
func (t *tracker) noteLive(l *wire.Lease, grace time.Duration, now time.Time) {
	switch {
	case l.Check == nil:
		t.resolve(key{kindDied, l.ID}, l.ID+" is back", true, now)
		t.resolve(key{kindCritical, l.ID}, l.ID+" passes its check again", true, now)
	case t.covers(l.Owner) && slices.Contains(t.On, string(kindCritical)):
		t.raiseForInstance(key{kindCritical, l.ID}, l.Service, describeCritical(l), grace, now)
	}
}

func (t *tracker) noteDeath(c *wire.Certificate, now time.Time) {
	t.dropArrival(c.ID)
	a := t.raiseForInstance(key{kindDied, c.ID}, c.Service, describeDeath(c), 0, now)
	if a == nil {
		return
	}
	if a.Count++; !diedWithAgent(c) {
		a.Parent = ""
	} else if a.Count == 1 {
		a.Parent = c.Parent.ID
	}
	a.Pool, a.DiedAt, a.Due = poolOf(c.ID, c.Service, c.Owner, c.Pinged), c.At, now.Add(t.ForgetAfter)
	if c.Pinged { // a weekly job cannot be back before its next run
		a.Due = a.Due.Add(time.Duration(c.TTLMS) * time.Millisecond)
	}
	t.queueDeath(a)
	t.findEarlyReplacement(a, c, now)
}

// raiseForInstance is raise, except that it counts the alerts for which the book has no capacity.
// Each of those is news again, or else one mass death would hide all later ones for ForgetAfter.
func (t *tracker) raiseForInstance(k key, service, text string, grace time.Duration, now time.Time) *Alert {
	a := t.raise(k, service, k.Name, text, grace, now)
	if a == nil {
		rest := t.raise(key{Kind: kindOverflow}, "", "", "", 0, now)
		rest.Count++
		rest.Due, rest.Told = now.Add(t.ForgetAfter), ""
		t.noteNews(now)
		rest.Text = fmt.Sprintf("%d more deaths or critical checks are not listed, because the notifier tracks at most %d. The latest: %s",
			rest.Count, maxAlerts, text)
	}
	return a
}

func (t *tracker) countInstance(e *wire.Event, now time.Time) {
	if c := e.Certificate; c != nil && t.serving[c.Service][e.ID] && c.Service != e.Service { // a takeover moved the id
		delete(t.serving[c.Service], e.ID)
		t.checkMinimum(c.Service, t.Grace, now)
	}
	ids := t.serving[e.Service]
	if ids == nil {
		return
	}
	if delete(ids, e.ID); e.Lease != nil && !e.LeavesFilter && isServing(e.Lease) {
		ids[e.ID] = true
	}
	t.checkMinimum(e.Service, t.Grace, now)
}

func (t *tracker) checkMinimum(service string, grace time.Duration, now time.Time) {
	have, want := len(t.serving[service]), t.Minimums[service]
	if have > 0 {
		t.resolve(key{kindEmpty, service}, service+" has at least one instance in service again", true, now)
	} else if want > 1 { // with a minimum of 1, kindBelow says the same
		t.raise(key{kindEmpty, service}, service, "", service+" has no instance in service", grace, now)
	}
	if have >= want {
		t.resolve(key{kindBelow, service}, fmt.Sprintf("%s has at least %s in service again", service, render.Count(uint64(want), "instance")), true, now)
		return
	}
	text := fmt.Sprintf("%s has %s in service, fewer than its minimum of %d", service, render.Count(uint64(have), "instance"), want)
	t.raise(key{kindBelow, service}, service, "", text, grace, now)
}

// blindGrace is how long the notifier may be without the cluster. An election is far shorter.
const blindGrace = 30 * time.Second

// noteContact takes the reason why the notifier cannot follow the cluster, or nil if it can.
func (t *tracker) noteContact(failure error, now time.Time) {
	k := key{Kind: kindBlind}
	if failure == nil {
		t.resolve(k, "The notifier follows the cluster again", true, now)
	} else if a := t.alerts[k]; a == nil || a.Phase != pending && a.Phase != firing {
		t.raise(k, "", "", "The notifier cannot follow the cluster, so deaths go unreported: "+cleanText(failure.Error(), maxQuote), blindGrace, now)
	}
}
