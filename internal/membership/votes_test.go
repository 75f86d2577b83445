package membership

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/gossip"
)

// spare adds a non-voter that has caught up, with its --bootstrap-expect and how long it has waited.
func spare(name string, expect int, waited time.Duration) situation {
	id := name + "/a"
	return all(here(name, "a"), server(id, false), process(id, func(p *gossip.Member) { p.Expect = expect }),
		func(v *View) { v.Waiting[id] = waited })
}

func TestVotes(t *testing.T) {
	var (
		n4      = spare("n4", 3, time.Minute)
		left    = all(silent("n3/a", 0), process("n3/a", hasLeft))
		fourth  = all(here("n7", "a"), server("n7/a", true))
		demoted = all(left, func(v *View) { v.Servers[2].Voter = false })
		promote = Action{Verb: Promote, ServerID: "n4/a", Addr: "n4:1"}
		demote  = Action{Verb: Demote, ServerID: "n3/a"}
	)
	stopping := func(id string) situation { return process(id, hasLeft) }
	behind := func(id string) situation { return func(v *View) { v.Behind[id] = true } }
	removed := func(id string) situation { return func(v *View) { v.Removed[id] = true } }
	for _, test := range []struct {
		name      string
		situation situation
		want      Action
	}{
		{"no spare", left, Action{}},
		{"no spare among five", all(five, left), Action{}},
		{"a voter has left", all(n4, left), promote},
		{"a voter of five has left", all(five, n4, left), promote},
		{"a voter is briefly silent", all(n4, silent("n3/a", takeOverAfter-1)), Action{}},
		{"a voter is silent", all(n4, silent("n3/a", takeOverAfter)), promote},
		{"only gossip has lost a voter", all(n4, process("n3/a", func(p *gossip.Member) { p.Status = gossip.StatusDead })), Action{}},
		{"the spare is behind", all(n4, left, behind("n4/a")), Action{}},
		{"the spare is an edge", all(n4, left, process("n4/a", edge)), Action{}},
		{"the spare is stopping", all(n4, left, stopping("n4/a")), Action{}},
		{"no majority would remain", all(n4, left, noContact("n2/a")), Action{}},
		{"the leader keeps its vote", all(n4, stopping("n1/a")), Action{}},
		{"the spare follows a demotion", all(n4, demoted), promote},
		{"one spare, one demotion", all(five, n4, demoted, stopping("n2/a")), promote},
		{"a spare that is behind gets no vote", all(n4, demoted, behind("n4/a")), Action{}},

		{"the demotion follows", all(fourth, left), demote},
		{"a move is no growth", all(fourth, left, spare("n4", 0, time.Hour)), demote},
		{"a growth is no move", all(fourth, left, n4, func(v *View) { v.Size = 5 }), promote},
		{"four that are expected", all(fourth, left, expecting(4)), Action{}},
		{"the silent voter before the stopping one", all(fourth, stopping("n2/a"), silent("n3/a", takeOverAfter)), demote},
		{"a new leader has not heard the stopped voter", all(fourth, noContact("n3/a")), demote},
		{"a new leader has heard nobody", all(fourth, left, noContact("n2/a"), noContact("n7/a")), Action{}},
		{"a voter has returned", all(spare("n4", 0, 0), fourth, demoted), promote},
		{"its stand-in loses the vote", fourth, Action{Verb: Demote, ServerID: "n7/a"}},
		{"a stand-in that leads hands over", all(fourth, returned, func(v *View) { v.Self = "n7/a" }), Action{Verb: StepDown, ServerID: "n7/a", To: "n1/a"}},
		{"a spare votes before a removal", all(n4, removed("n3/a")), promote},
		{"a spare votes before a voter becomes an edge", all(n4, process("n3/a", edge)), promote},

		{"replacements", all(n4, spare("n5", 3, time.Minute), spare("n6", 3, time.Minute)), Action{}},
		{"replacements, and a voter has left", all(n4, spare("n5", 3, time.Minute), left), promote},
		{"two that have stayed", all(spare("n4", 3, time.Hour), spare("n5", 3, 30*time.Minute)), promote},
		{"one that has stayed", all(spare("n4", 3, time.Hour), spare("n5", 3, time.Minute)), Action{}},
		{"two that expect five", all(spare("n4", 5, 0), spare("n5", 5, 0)), promote},
		{"two that only join", all(spare("n4", 0, time.Hour), spare("n5", 0, 2*time.Second)), promote},
		{"two that join while a voter is away", all(left, spare("n4", 0, time.Second), spare("n5", 0, 0)), promote},
		{"the first of two waits for the second", all(left, spare("n4", 0, pairWindow-1)), Action{}},
		{"no second comes", all(left, spare("n4", 0, pairWindow)), promote},
		{"the second is catching up", all(left, spare("n4", 0, 9*time.Second), spare("n5", 0, 8*time.Second), behind("n5/a")), Action{}},
		{"the second never does", all(left, spare("n4", 0, pairTimeout), spare("n5", 0, pairTimeout), behind("n5/a")), promote},
		{"a voter died just before the second came", all(spare("n4", 0, time.Minute), spare("n5", 0, time.Second/2)), Action{}},

		{"a recorded removal is completed", removed("n3/a"), Action{Verb: Remove, ServerID: "n3/a"}},
		{"but not without a majority", all(removed("n3/a"), noContact("n2/a")), Action{}},
		{"a removed leader hands over", removed("n1/a"), Action{Verb: StepDown, ServerID: "n1/a", To: "n2/a"}},
		{"a new leader adds nobody yet", all(here("n4", "a"), func(v *View) { v.RemovedIsStale = true }), Action{}},
	} {
		v := healthy()
		test.situation(&v)
		got := Plan(v)
		if got.Why = ""; got != test.want {
			t.Errorf("%s:\n got %+v\nwant %+v", test.name, got, test.want)
		}
	}
}

func TestCatchUpNeedsARecentCommitIndex(t *testing.T) {
	var c catchUp
	began := time.Now()
	for _, step := range []struct {
		second             int
		applied, committed uint64
		behind             bool
	}{
		{0, 0, 0, true}, // a restarted leader knows no commit index
		{1, 0, 10, true},
		{2, 9, 12, true},
		{20, 10, 50, true}, // that was committed long ago
		{21, 50, 53, false},
		{24, 53, 60, false},
		{27, 59, 70, true},
		{90, 70, 70, false},
	} {
		if got := c.isBehind(step.applied, step.committed, began.Add(time.Duration(step.second)*time.Second)); got != step.behind {
			t.Errorf("%+v: behind is %t", step, got)
		}
	}
}
