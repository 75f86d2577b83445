package membership

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/internal/peer"
)

// TestSuccessors: a successor must answer, have nearly caught up with the leader, and
// not be about to stop.
func TestSuccessors(t *testing.T) {
	late := func(v *View) { v.Contacts["n2/a"] = Contact{Age: successorMaxAge + 1, Applied: v.Committed} }
	behind := func(v *View) { v.Contacts["n2/a"] = Contact{Applied: v.Committed - lagMax - 1} }
	further := func(v *View) { v.Contacts["n3/a"] = Contact{Applied: v.Committed} }
	tests := []struct {
		name      string
		situation situation
		does      func(Disk) bool
		want      string
		unfit     int
	}{
		{"all is well", all(), diskNotFull, "[n2/a n3/a]", 0},
		{"who has applied most comes first", further, diskNotFull, "[n3/a n2/a]", 0},
		{"one is down", noContact("n2/a"), diskNotFull, "[n3/a]", 1},
		{"one has just gone down", late, diskNotFull, "[n3/a]", 1},
		{"one lags", behind, diskNotFull, "[n3/a]", 1},
		{"one is stopping", process("n2/a", hasLeft), diskNotFull, "[n3/a]", 1},
		{"one has a full disk", ofDisk("n2/a", DiskFull), diskNotFull, "[n3/a]", 1},
		{"one has a slow disk", ofDisk("n2/a", DiskSlow), diskNotFull, "[n3/a n2/a]", 0},
		{"one has a full disk, but will do", ofDisk("n2/a", DiskFull), anyDisk, "[n3/a n2/a]", 0},
		{"a node that does not vote", all(here("n0", "a"), server("n0/a", false)), anyDisk, "[n2/a n3/a]", 0},
		{"nobody answers", all(noContact("n2/a"), noContact("n3/a")), anyDisk, "[]", 2},
	}
	for _, test := range tests {
		v := healthy()
		test.situation(&v)
		if ids, unfit := v.successors(test.does); fmt.Sprint(ids) != test.want || len(unfit) != test.unfit {
			t.Errorf("%s: %v; not %v", test.name, ids, unfit)
		}
	}
}

// TestALeaderThatLeadsAgainStaysForLonger: for a minute the first time, and then twice
// as long each time.
func TestALeaderThatLeadsAgainStaysForLonger(t *testing.T) {
	var s stepDowns
	now := time.Now()
	if s.isRecent(now) {
		t.Error("it never handed over")
	}
	for _, stay := range []time.Duration{1, 2, 4, 8, 16, 32, 60, 60} {
		s.record(now)
		now = now.Add(stay*time.Minute - 1)
		if !s.isRecent(now) {
			t.Errorf("it hands over again in less than %d minutes", stay)
		}
		if now = now.Add(1); s.isRecent(now) {
			t.Errorf("it does not hand over again after %d minutes", stay)
		}
	}
	now = now.Add(3 * time.Hour)
	if s.record(now); s.isRecent(now.Add(stayMin)) {
		t.Error("hours later it still stays for longer")
	}
}

func TestTransfer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		n1, _, n3 := three(t, w)
		if err := n3.m.Transfer(t.Context(), ""); err != nil {
			t.Fatal(err)
		}
		if leader, _ := (fakeStore{n1}).Leader(); leader == n1.id() {
			t.Error("it still leads")
		}
	})
}

// TestTransferThatNobodyTakes: if no other voter takes over in time, the request itself
// was still valid.
func TestTransferThatNobodyTakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		n1, n2, n3 := three(t, w)
		n2.kill(gossip.StatusDead)
		n3.kill(gossip.StatusDead)
		if err := n1.m.Transfer(t.Context(), ""); !errors.Is(err, ErrNoLeader) {
			t.Errorf("others vote, and none took over: %v", err)
		}
		for _, gone := range []*node{n2, n3} {
			if err := (fakeStore{n1}).Remove(gone.id()); err != nil {
				t.Fatal(err)
			}
		}
		if err := n1.m.Transfer(t.Context(), ""); err == nil || errors.Is(err, ErrNoLeader) {
			t.Errorf("nobody else votes: %v", err)
		}
	})
}

// TestTransferToANamedNode: the operator says which node is to lead. One that cannot is
// refused by its name, also where a follower is asked.
func TestTransferToANamedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		n1, n2, n3 := three(t, w)
		n4 := voter("n4")
		n4.Role = roleEdge
		w.start(t, n4)
		<-time.After(soon)
		for _, to := range []string{"n3", "n2", "n2", "n1"} {
			if err := n3.m.Transfer(t.Context(), to); err != nil {
				t.Errorf("to %s: %v", to, err)
			}
			if leader, _ := (fakeStore{n1}).Leader(); peer.NodeOf(leader) != to {
				t.Errorf("%s leads, not %s", leader, to)
			}
		}
		n2.kill(gossip.StatusDead)
		for _, asked := range []*node{n1, n3} {
			for to, want := range map[string]string{
				"n9": "no such node in the cluster: n9",
				"n4": "n4 cannot lead, because it does not vote",
				"n2": "n1 remains the leader: n2 does not respond",
			} {
				err := asked.m.Transfer(t.Context(), to)
				if err == nil || err.Error() != want || errors.Is(err, ErrUnknownNode) != (to == "n9") || errors.Is(err, ErrNoLeader) != (to == "n2") {
					t.Errorf("%s, asked for %s: %v", asked.id(), to, err)
				}
			}
		}
	})
}
