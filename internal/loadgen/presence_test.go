package loadgen

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestEverybodyHasEquallyManyFollowersAndFullRooms(t *testing.T) {
	g := newGraph(60, 7, 3, 20)
	members := map[int]int{}
	for owner := range 60 {
		followers := 0
		for p := range 60 {
			if g.follows(p, owner) {
				followers++
			}
		}
		if followers != 7 || g.follows(owner, owner) || !g.follows((owner+59)%60, owner) {
			t.Errorf("person %d has %d followers, want 7: the previous person, but not itself", owner, followers)
		}
		for _, room := range g.rooms[owner] {
			members[room]++
		}
	}
	for room, n := range members {
		if n != 20 || len(members) != 9 {
			t.Errorf("room %d of %d has %d members, want 20 in each of 9", room, len(members), n)
		}
	}
}

func TestLedgerFindsWhatAFollowerGotWrong(t *testing.T) {
	// Person 1 leaves at revision 11 and returns at 12. Person 0 hears both; the cases are about person 2.
	type event struct {
		owner    int
		online   bool
		revision uint64
	}
	left, back := event{1, false, 11}, event{1, true, 12}
	for name, c := range map[string]struct {
		snapshot                       uint64
		hears                          []event
		closes                         bool
		missed, duplicates, unexpected int64
	}{
		"all":                    {snapshot: 10, hears: []event{left, back}},
		"nothing":                {snapshot: 10, missed: 2},
		"a gap":                  {snapshot: 10, hears: []event{back}, missed: 1},
		"a gap, and then leaves": {snapshot: 10, hears: []event{back}, closes: true, missed: 1},
		"leaves in between":      {snapshot: 10, hears: []event{left}, closes: true},
		"arrives in between":     {snapshot: 11, hears: []event{back}},
		"twice":                  {snapshot: 10, hears: []event{left, left, back}, duplicates: 1},
		"a false leave":          {snapshot: 10, hears: []event{left, back, {1, false, 13}}, unexpected: 1},
		"a stranger":             {snapshot: 10, hears: []event{left, back, {7, true, 13}}, unexpected: 1},
		"the end of the setup":   {snapshot: 5, hears: []event{{0, true, 9}, left, back}},
	} {
		l, now := newLedger(newGraph(3, 2, 1, 3)), time.Now()
		l.ignore(10)
		first, second := l.open(0, 10), l.open(2, c.snapshot)
		for _, e := range []event{left, back} {
			l.request(e.owner, e.online, now)
			l.hear(first, e.owner, e.online, e.revision, now.Add(time.Millisecond))
		}
		for _, e := range c.hears {
			l.hear(second, e.owner, e.online, e.revision, now)
		}
		if c.closes {
			l.close(second)
		}
		if h := l.audit(); h.Missed != c.missed || h.Duplicates != c.duplicates || h.Unexpected != c.unexpected || h.Latency.Max < 1 {
			t.Errorf("%s: got %+v", name, h)
		}
		l.reset()
		if l.request(1, false, now); l.audit().Missed == 0 || !l.isPending(1) {
			t.Errorf("%s: a change that nobody heard is not missed", name)
		}
	}
}

func TestAnExpiryIsFalseOnlyWithinTheTTL(t *testing.T) {
	cfg := PresenceDefaults()
	cfg.People, cfg.Follows, cfg.Endpoints = 2, 1, []string{"http://node"}
	c := newCrowd(t.Context(), &cfg)
	defer c.sessions.stop()
	p := c.people[0]
	p.out, p.renewed = new(net.TCPConn), time.Now()
	for _, frame := range []string{
		`{"op":"lost","certificate":{"cause":"expired"}}`,
		`{"op":"lost","certificate":{"cause":"superseded"}}`,
		`{"op":"error","rid":1001,"code":"lease_ended","certificate":{"cause":"expired"}}`,
	} {
		for _, age := range []time.Duration{time.Second, 2 * time.Second, cfg.TTL} {
			if p.handle([]byte(frame), p.renewed.Add(age)) == nil {
				t.Errorf("the session continues after %s", frame)
			}
		}
	}
	r := new(PresenceResult)
	if c.takeFailures(&r.Churn); r.LateExpiries != 2 || !strings.Contains(fmt.Sprint(r.Failed()), "4 leases expired falsely") {
		t.Errorf("got %d late expiries, and %v", r.LateExpiries, r.Failed())
	}
}

func TestSearchDoublesAndThenBisects(t *testing.T) {
	for limit, want := range map[float64][]float64{100: {60, 120, 90, 105, 97.5}, 20: {15, 22.5, 18.75}} {
		var tried []float64
		highest := searchRate(30, limit >= 30, func(rate float64) (holds, more bool) {
			tried = append(tried, rate)
			return rate <= limit, true
		})
		if !slices.Equal(tried, want) || highest != want[len(want)-1] {
			t.Errorf("limit %v: tried %v and found %v, want %v", limit, tried, highest, want)
		}
	}
}

func TestLiveHeapNeedsACollectionAfterTheSetup(t *testing.T) {
	nodes := func(bytes, collected float64) []sample {
		s := sample{values: map[string]float64{metricLiveHeap: bytes, metricResident: 2 * bytes, metricLastGC: collected}}
		return []sample{s, s}
	}
	if f := footprint(nodes(100, 1), nodes(300, 2), nodes(600, 3), 10); *f.Heap != 100 || *f.Resident != 200 || f.Stacks != nil {
		t.Errorf("got %v, %v and %v", *f.Heap, *f.Resident, f.Stacks)
	}
	if f := footprint(nodes(100, 1), nodes(300, 2), nodes(300, 2), 10); f.Heap != nil {
		t.Errorf("got a live heap of %v from before the end of the setup", *f.Heap)
	}
}

func TestANodeWithTooFewFilesIsNamed(t *testing.T) {
	cfg := PresenceConfig{Target: Target{Endpoints: []string{"http://a"}}, People: 100}
	if err := cfg.checkFiles([]sample{{values: map[string]float64{metricMaxFiles: 128}}}); !strings.Contains(fmt.Sprint(err), "http://a may open 128 files") {
		t.Errorf("got %v", err)
	}
}
