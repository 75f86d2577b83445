package membership

import (
	"strings"
	"testing"
	"time"
)

// seated adds the voters n8 and n9, and gives all five a seat.
func seated(v *View) {
	five(v)
	v.Seats = v.nextSeats()
}

// absent makes a voter absent for that long, of which this leader has seen a minute.
func absent(id string, d time.Duration) situation {
	return all(silent(id, time.Minute), func(v *View) { v.Absent[id] = d })
}

func voteless(id string) situation {
	return func(v *View) { findServer(v.Servers, id).Voter = false }
}

func TestSeats(t *testing.T) {
	var (
		n8Gone  = absent("n8/a", shrinkAfter)
		n9Gone  = absent("n9/a", shrinkAfter)
		shrunk  = all(voteless("n8/a"), voteless("n9/a"), func(v *View) { v.Size = 3 })
		demote8 = Action{Verb: Demote, ServerID: "n8/a"}
		demote9 = Action{Verb: Demote, ServerID: "n9/a"}
		promote = func(node string) Action { return Action{Verb: Promote, ServerID: node + "/a", Addr: node + ":1"} }
	)
	for _, test := range []struct {
		name      string
		situation situation
		want      Action
	}{
		{"one is gone", n9Gone, Action{}},
		{"the second is not gone yet", all(n9Gone, absent("n8/a", shrinkAfter-1)), Action{}},
		{"two are gone", all(n8Gone, n9Gone), demote9},
		{"two have left", all(n8Gone, n9Gone, process("n8/a", hasLeft), process("n9/a", hasLeft)), demote9},
		{"five are expected", all(n8Gone, n9Gone, expecting(5)), demote9},
		{"three are allowed", all(n8Gone, n9Gone, atMost(3)), demote9},
		{"a third is stopping", all(n8Gone, n9Gone, process("n2/a", hasLeft)), Action{}},
		{"a third is not heard", all(n8Gone, n9Gone, noContact("n2/a")), Action{}},
		{"a new leader has not missed them yet", all(n8Gone, n9Gone, silent("n8/a", 0), silent("n9/a", 0)), Action{}},
		{"a spare comes first", all(n8Gone, n9Gone, spare("n4", 3, time.Minute)), promote("n4")},
		{"dead-node-after is shorter", all(absent("n8/a", time.Minute), absent("n9/a", time.Minute), func(v *View) { v.DeadNodeAfter = time.Minute }), demote9},

		{"the second demotion", all(silent("n8/a", 0), silent("n9/a", 0), voteless("n9/a"), expecting(5)), demote8},
		{"by a leader without seats", all(n8Gone, n9Gone, voteless("n9/a"), expecting(5), func(v *View) { v.Seats = nil }), demote8},
		{"the absent voter before an unheard one", all(absent("n2/a", shrinkAfter), silent("n2/a", 0), silent("n3/a", 0), voteless("n9/a"), noContact("n9/a")), Action{Verb: Demote, ServerID: "n2/a"}},
		{"the first returns before the second demotion", all(n8Gone, voteless("n9/a")), promote("n9")},

		{"one returns", all(shrunk, n9Gone, expecting(5)), Action{}},
		{"it replaces a third voter", all(shrunk, n9Gone, silent("n3/a", takeOverAfter), func(v *View) { v.Waiting["n8/a"] = pairWindow }), promote("n8")},
		{"both return", shrunk, promote("n8")},
		{"both return, and three are allowed", all(shrunk, atMost(3)), Action{}},
		{"one returns beside a new node", all(shrunk, n9Gone, spare("n4", 3, 0)), promote("n8")},
		{"the second promotion", all(shrunk, func(v *View) { v.Servers[3].Voter = true }), promote("n9")},

		{"five are expected, so they stay members", all(shrunk, silent("n8/a", time.Hour), silent("n9/a", time.Hour), expecting(5)), Action{}},
		{"a stopped one stays a member", all(shrunk, silent("n9/a", time.Hour), process("n9/a", hasLeft)), Action{}},
		{"a crashed one is removed", all(shrunk, silent("n9/a", time.Hour)), Action{Verb: Remove, ServerID: "n9/a"}},
	} {
		v := healthy()
		all(seated, test.situation)(&v)

		got := Plan(v)
		got.Why = ""
		if got != test.want {
			t.Errorf("%s:\n got %+v\nwant %+v", test.name, got, test.want)
		}
	}
}

func TestWhoIsDemoted(t *testing.T) {
	shrunk := all(voteless("n8/a"), voteless("n9/a"))
	newVoter := all(here("n4", "a"), server("n4/a", true))
	keep := func(n int) situation { return func(v *View) { v.Servers = v.Servers[:n] } }

	for _, test := range []struct {
		name      string
		situation situation
		want      string
	}{
		{"five voters", all(), ""},
		{"a spare has replaced a voter", all(newVoter, voteless("n9/a")), ""},
		{"three voters", shrunk, "n8/a n9/a"},
		{"one was removed", all(shrunk, keep(4)), "n8/a"},
		{"one is an edge", all(shrunk, process("n9/a", edge)), "n8/a"},
		{"both were removed, and a spare has replaced a third", all(keep(3), newVoter, voteless("n3/a")), ""},
	} {
		v := healthy()
		all(seated, test.situation)(&v)
		if got := strings.Join(v.demoted(), " "); got != test.want {
			t.Errorf("%s: got %q, want %q", test.name, got, test.want)
		}
	}
}
