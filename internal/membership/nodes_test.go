package membership

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/raftstore"
)

func TestNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		n1, _, n3 := three(t, w)
		edge := voter("n5")
		edge.Role, edge.Version = roleEdge, "v1"
		w.start(t, edge)
		w.start(t, voter("n4"))
		n3.kill(gossip.StatusDead)
		edge.Node, edge.Incarnation = "n7", "i-n7"
		edge.RaftAddr = "n7:7701"
		gone := w.start(t, edge)
		<-time.After(soon)
		gone.kill(gossip.StatusLeft)
		if err := n1.m.RemoveNode(t.Context(), "n7"); err != nil {
			t.Fatal(err)
		}
		got, err := n1.m.Nodes(n1.id())
		if err != nil {
			t.Fatal(err)
		}
		want := []NodeView{
			{ID: "n1", Role: RoleLeader, Gossip: gossip.StatusAlive},
			{ID: "n2", Role: RoleVoter, Gossip: gossip.StatusAlive},
			{ID: "n3", Role: RoleJoining, Gossip: gossip.StatusDead},
			{ID: "n4", Role: RoleVoter, Gossip: gossip.StatusAlive},
			{ID: "n5", Role: RoleEdge, Gossip: gossip.StatusAlive, Version: "v1"},
		}
		if len(got) != len(want) {
			t.Fatalf("got %+v", got)
		}
		for i, v := range want {
			v.ServerID, v.HTTPAddr, v.RaftAddr = v.ID+"/i-"+v.ID, v.ID+":7700", v.ID+":7701"
			if got[i] != v {
				t.Errorf("got %+v\nwant %+v", got[i], v)
			}
		}
	})
}

func TestAddressBook(t *testing.T) {
	book := NewAddressBook()
	if _, err := book.ServerAddr("n1/a"); err == nil {
		t.Error("an empty book knows an address")
	}
	process := func(incarnation, addr, status string, started int64) gossip.Member {
		return gossip.Member{Local: gossip.Local{Node: "n1", Incarnation: incarnation, RaftAddr: addr}, Status: status, Started: started}
	}
	book.Refresh(
		[]gossip.Member{
			process("a", "new:1", gossip.StatusAlive, 2), process("a", "old:1", gossip.StatusDead, 1),
			process("a", "odd:1", gossip.StatusDead, 9), // the clock of this process was ahead
			process("b", "gone:1", gossip.StatusDead, 1),
		},
		[]raftstore.Server{{ID: "n1/a", Addr: "configured:1"}, {ID: "n2/a", Addr: "configured:2"}})
	for id, want := range map[string]string{"n1/a": "new:1", "n1/b": "gone:1", "n2/a": "configured:2"} {
		if got, ok := book.Addr(id); got != want || !ok {
			t.Errorf("%s is at %q, want %q", id, got, want)
		}
	}
}

func TestForeignNamesakeIsNotListedAsTheMember(t *testing.T) {
	v := healthy()
	all(silent("n3/a", 0), here("n3", "b"), process("n3/b", foreign))(&v)
	if n3 := listNodes(v.Processes, v.Servers, v.ClusterID, nil, v.Self)[2]; n3.Role != RoleVoter || n3.Gossip != gossip.StatusDead {
		t.Errorf("got %+v, want a dead voter", n3)
	}
}

func TestVoterThatReturnsEmptyIsMarked(t *testing.T) {
	v := healthy()
	all(silent("n3/a", 0), here("n3", "b"), process("n3/b", unadopted))(&v)
	for _, n := range listNodes(v.Processes, v.Servers, v.ClusterID, nil, "") {
		if n.LostVoterData != (n.ID == "n3") {
			t.Errorf("got %+v", n)
		}
	}
	if got := listNodes(v.Processes, nil, "", nil, ""); len(got) != 3 {
		t.Errorf("the empty node lists %+v", got)
	}
}
