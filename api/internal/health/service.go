package health

import (
	"regexp"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// Times of the rules, in milliseconds.
const (
	minute = 60_000

	// handoverMS is how far apart the start of an instance and the end of its predecessor may be.
	handoverMS = 2 * minute
	// generationMS is how much older than its successor an instance is. Instances that start
	// together do not replace each other.
	generationMS = minute
	// longestJobMS is how long a run of a job may take.
	longestJobMS = 60 * minute
)

// maxExamples is how many ids of a service are shown as needing attention.
const maxExamples = 5

// service follows the instances of one service through time. All times are Unix milliseconds,
// and never decrease.
type service struct {
	name string
	ns   *namespace

	counts wire.Counts // of its instances
	guests wire.Counts // of its devices, rooms and lock contenders
	known  bool        // it has or had an instance

	born, now   int64 // the times of its first and of its latest change
	status      string
	statusSince int64 // 0 if it is not known
	alive       int   // counts.Alive before the current change

	// Traits by which a job is recognised.
	daemon   bool // it had an address, two instances at once, or a long run
	finished bool // an instance has left cleanly
	retired  bool // the last one that did was pinged
	runSince int64

	points []point // since the oldest kept event
	spares spares
	*past  // nil for most services
}

// past has the fields that a service needs once an instance has ended or was in trouble.
type past struct {
	deaths    []int64
	lastDeath uint64 // epoch
	troubleAt int64  // the last death, or the end of the last trouble

	missing      []*absence // oldest first; may include returned ones
	replaceable  []*absence // those of missing that any registration makes up for
	vacancies    int        // clean leaves that no registration has followed
	vacanciesEnd int64
	gaps         int   // likewise, while instances were missing; see scaleDown
	gapsEnd      int64 // handoverMS after the first of them

	outages []outage
	wanted  []string        // some ids that are missing, critical or held at the end
	recent  []string        // the ids that were in trouble last
	left    []string        // the ids that left last
	ailing  map[string]bool // the ids that are critical or held
}

// point is a change of the number of alive instances.
type point struct {
	at    int64
	alive int32
	idle  bool // no instance is alive, and none is in trouble
}

// absence is a death that nothing has made up for.
type absence struct {
	id      string
	service *service // nil once it is made up for
	named   bool     // see isNamed
}

// outage is a wire.Outage.
type outage struct {
	wire.Outage
	trouble bool // it was more than a time without instances
}

// contenderID matches the ids under which the clients contend for locks. End records do not say
// whether a lease was a contender.
var contenderID = regexp.MustCompile(`^-[a-z2-7]{10}$`)

// isGuest reports whether a lease comes and goes without being an instance.
func (s *service) isGuest(id string, t registry.Traits) bool {
	const suffix = 11
	return t.Owned || s.name == "" && !t.Pinged && len(id) > suffix && strings.Contains(id, ":") && contenderID.MatchString(id[len(id)-suffix:])
}

func count(c *wire.Counts, t registry.Traits, more int) {
	switch {
	case t.State == registry.Alive:
		c.Alive += more
	case t.State == registry.Held:
		c.Held += more
	case t.State == registry.Draining && t.Critical:
		c.Critical += more
	case t.State == registry.Draining:
		c.Draining += more
	}
}

func isAiling(t registry.Traits) bool {
	return t.State == registry.Held || t.State == registry.Draining && t.Critical
}

func live(c wire.Counts) int { return c.Alive + c.Draining + c.Critical + c.Held }

func (s *service) inTrouble() bool { return s.counts.Missing+s.counts.Critical+s.counts.Held > 0 }

// isJob reports whether it is normal for the service to have no instance.
func (s *service) isJob() bool {
	if s.retired && live(s.counts) == 0 && !s.inTrouble() {
		return true
	}
	return s.name == "" || s.finished && !s.daemon && (s.status != wire.StatusStopped || s.counts.Draining == 0)
}

func (s *service) needPast() {
	if s.past == nil {
		s.past = new(past)
	}
}

// advance moves the service to the time of its next change.
func (s *service) advance(at int64) {
	if !s.known {
		s.known, s.born, s.now = true, at, at
	}
	s.scaleDown(at)
	at = max(at, s.now)
	if o := s.openOutage(); o != nil && s.alive == 0 {
		o.DownMS += at - s.now
	}
	if live(s.counts) == 0 {
		s.runSince = at
	}
	s.now, s.daemon = at, s.daemon || at-s.runSince > longestJobMS
}

// move counts an instance under other traits. Either may be zero.
func (s *service) move(id string, from, to registry.Traits) {
	count(&s.counts, from, -1)
	count(&s.counts, to, 1)
	s.daemon = s.daemon || to.Addressed || to.Pinged || live(s.counts) > 1
	switch {
	case isAiling(to):
		if s.needPast(); s.ailing == nil {
			s.ailing = make(map[string]bool)
		}
		s.ailing[id] = true
	case isAiling(from):
		delete(s.ailing, id)
		s.recent = remember(s.recent, id)
	}
}

func remember(ids []string, id string) []string {
	ids = slices.DeleteFunc(ids, func(other string) bool { return other == id })
	if len(ids) == maxExamples {
		ids = slices.Delete(ids, 0, 1)
	}
	return append(ids, id)
}

// isNamed reports whether only the same id can make up for the death of an instance.
func (s *service) isNamed(t registry.Traits) bool { return t.Pinged || s.name == "" }

// register notes a new instance, which makes up for a death, follows a leave, or is a spare.
func (s *service) register(id string, t registry.Traits) {
	if a := s.ns.absent[id]; a != nil && (a.service == s || a.named) {
		from := a.service
		if a.resolve(); from == s {
			return
		}
		from.advance(s.now)
		from.settle(true)
	}
	switch {
	case s.isNamed(t):
	case s.past != nil && s.gaps > 0: // a restart of a survivor adds no instance
		s.gaps--
	case s.past != nil && s.replaceOldest():
	case s.past != nil && s.vacancies > 0 && s.now <= s.vacanciesEnd:
		s.vacancies--
	default:
		s.spares.add(s.now)
	}
}

func (a *absence) resolve() {
	if ns := a.service.ns; ns.absent[a.id] == a {
		delete(ns.absent, a.id)
	}
	a.service.counts.Missing--
	a.service = nil
}

// replaceOldest makes up for the oldest death that allows it, and reports whether there was one.
func (s *service) replaceOldest() bool {
	for len(s.replaceable) > 0 {
		a := s.replaceable[0]
		if s.replaceable = s.replaceable[1:]; a.service != nil {
			a.resolve()
			return true
		}
	}
	return false
}

// takeSpare reports whether an instance that ends has a successor already, and uses that up.
func (s *service) takeSpare(ch *registry.Change) bool {
	if s.isNamed(ch.Before.Traits) {
		return false
	}
	granted, stopped := s.grantTime(ch), s.now
	if ch.Cause == registry.CauseExpired {
		stopped -= int64(ch.SilentMS)
	}
	earliest := max(stopped-handoverMS, granted+generationMS)
	if ch.Cause == registry.CauseExpired && ch.Renewed {
		earliest = min(earliest, stopped+1)
	}
	return s.spares.take(earliest)
}

// grantTime returns the corrected time at which a lease that ends now began.
func (s *service) grantTime(ch *registry.Change) int64 { return s.now - (ch.At - ch.Before.GrantedAt) }

// die notes the death of an instance.
func (s *service) die(ch *registry.Change) {
	s.needPast()
	s.deaths, s.lastDeath, s.troubleAt = append(s.deaths, s.now), ch.Before.Epoch, s.now
	s.ns.deaths = append(s.ns.deaths, s.now)
	s.recent = remember(s.recent, ch.ID)
	if s.takeSpare(ch) {
		return
	}
	a := &absence{ch.ID, s, s.isNamed(ch.Before.Traits)}
	s.counts.Missing++
	s.missing, s.ns.absent[ch.ID] = append(s.missing, a), a
	if !a.named {
		s.replaceable = append(s.replaceable, a)
	}
}

// leave notes a clean end.
func (s *service) leave(ch *registry.Change) {
	s.needPast()
	s.finished, s.retired, s.left = true, ch.Before.Pinged, remember(s.left, ch.ID)
	if s.isNamed(ch.Before.Traits) || s.takeSpare(ch) {
		return
	}
	s.spares.take(s.grantTime(ch)) // it cannot be the successor of another any more
	if s.counts.Missing > 0 {
		if s.gaps++; s.gaps == 1 {
			s.gapsEnd = s.now + handoverMS
		}
		return
	}
	if s.now > s.vacanciesEnd {
		s.vacancies = 0
	}
	s.vacancies, s.vacanciesEnd = s.vacancies+1, s.now+handoverMS
}

// scaleDown closes the gaps that no registration has filled by a time. If they opened well after
// the last death, the service needs fewer instances, and each makes up for one death.
func (s *service) scaleDown(at int64) {
	if s.past == nil || s.gaps == 0 || at <= s.gapsEnd {
		return
	}
	gaps := s.gaps
	if s.gaps = 0; s.gapsEnd-handoverMS <= s.deaths[len(s.deaths)-1]+handoverMS {
		return
	}
	s.advance(s.gapsEnd)
	for ; gaps > 0 && s.replaceOldest(); gaps-- {
	}
	s.settle(true)
}

// settle ends a change: it updates the status and the outages. exact is false if the time of the
// change is not known.
func (s *service) settle(exact bool) {
	alive, trouble := s.counts.Alive, s.inTrouble()
	status := wire.StatusOK
	switch {
	case trouble && alive == 0:
		status = wire.StatusDown
	case trouble:
		status = wire.StatusDegraded
	case alive == 0:
		status = wire.StatusStopped
	}
	if status != s.status {
		if s.status, s.statusSince = status, 0; exact {
			s.statusSince = s.now
		}
	}
	s.trackOutage(trouble)
	s.alive = alive
	p := point{s.now, int32(alive), status == wire.StatusStopped}
	switch n := len(s.points); {
	case n > 0 && s.now < s.ns.keptSince:
		s.points[0] = p
	case n > 0 && s.points[n-1].alive == p.alive && s.points[n-1].idle == p.idle:
	case n > 0 && s.points[n-1].at == p.at && (n == 1 || min(s.points[n-2].alive, p.alive) <= s.points[n-1].alive):
		s.points[n-1] = p // instances that start or end together; a dip stays
	default:
		s.points = append(s.points, p)
	}
}

func (s *service) openOutage() *outage {
	if s.past == nil || len(s.outages) == 0 || s.outages[len(s.outages)-1].To != 0 {
		return nil
	}
	return &s.outages[len(s.outages)-1]
}

func (s *service) trackOutage(trouble bool) {
	alive, o := s.counts.Alive, s.openOutage()
	if o != nil && o.trouble && !trouble && alive == 0 || o != nil && !o.trouble && trouble {
		s.closeOutage(o) // a time without instances is an outage of its own, since jobs have none
		o = nil
	}
	switch {
	case s.status == wire.StatusOK && o != nil:
		s.closeOutage(o)
	case s.status == wire.StatusOK:
	case o != nil:
		o.Fewest = min(o.Fewest, alive)
	default:
		s.needPast()
		s.outages = append(s.outages, outage{wire.Outage{From: wire.Time(s.now), Before: s.alive, Fewest: alive}, trouble})
	}
}

// closeOutage drops a short outage that cost no alive instance: a new instance may be draining or
// critical until it is ready.
func (s *service) closeOutage(o *outage) {
	o.To = wire.Time(s.now)
	if o.Deaths == 0 && o.Fewest >= o.Before && o.To-o.From <= handoverMS {
		s.outages = s.outages[:len(s.outages)-1]
	} else if o.trouble {
		s.troubleAt = s.now
	}
}

// examples returns some ids that need attention.
func (s *service) examples(status string) (ids []string) {
	switch {
	case s.past == nil || status == wire.StatusOK:
		return nil
	case status == wire.StatusStopped:
		ids = slices.Clone(s.left)
	case status == wire.StatusRecovered:
		ids = slices.Clone(s.recent)
	default:
		return s.wanted
	}
	slices.Reverse(ids)
	return ids
}

// finish ends the replay, and frees what only the replay needs.
func (s *service) finish() {
	if s.spares = nil; s.past == nil {
		return
	}
	for _, a := range slices.Backward(s.missing) {
		if a.service != nil && len(s.wanted) < maxExamples {
			s.wanted = append(s.wanted, a.id)
		}
	}
	missing := len(s.wanted)
	for id := range s.ailing { // the first by name, without sorting them all
		i, _ := slices.BinarySearch(s.wanted[missing:], id)
		s.wanted = slices.Insert(s.wanted, missing+i, id)
		s.wanted = s.wanted[:min(len(s.wanted), maxExamples)]
	}
	s.missing, s.replaceable, s.ailing = nil, nil, nil
}
