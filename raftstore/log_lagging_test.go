package raftstore

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func TestLogIsKeptOnlyForAFollowerThatCanUseIt(t *testing.T) {
	outgrow := func(c *cluster, l *member) {
		sendBacklog(c.t, l.Store, 0, 25) // more than a sixteenth of the disk
		l.space.last.Store(&StateSpace{Size: 16 << 20})
		l.releaseLog()
	}
	for name, tc := range map[string]struct {
		then func(c *cluster, l, f *member)
		kept bool
	}{
		"on its way":   {func(*cluster, *member, *member) {}, true},
		"removed":      {func(c *cluster, l, f *member) { must(c.t, l.Remove(f.id)) }, false},
		"other leader": {func(c *cluster, l, _ *member) { must(c.t, l.Transfer(c.nodes["n2"].id)) }, false},
		"costly voter": {func(c *cluster, l, _ *member) { outgrow(c, l) }, true},
		"costly non-voter": {func(c *cluster, l, f *member) {
			must(c.t, l.raft.DemoteVoter(raft.ServerID(f.id), 0, 0).Error())
			outgrow(c, l)
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, "n1", "n2", "n3")
				l, f := c.leader(), c.nodes["n3"]
				fill(t, l.Store, 3)
				c.stop("n3")
				l.log.KeepFor(raft.ServerID(f.id), l.Applied(), l.Term())
				tc.then(c, l, f)
				fill(t, c.leader().Store, 5)
				c.same()
				time.Sleep(time.Millisecond) // a snapshot in the background would get the same name, and keep more entries
				trail(t, l.Store, 1)
				must(t, l.Snapshot())
				if n := l.log.EntryCount(); (n > 1) != tc.kept {
					t.Errorf("%d entries are kept", n)
				}
			})
		})
	}
}

func TestLogIsNotKeptForAFollowerThatIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := cutOffFollower(t)
		time.Sleep(time.Minute) // the leader tries to send the snapshot
		l := c.leader().Store
		fill(t, l, 5)
		must(t, l.Snapshot())
		if n := l.log.EntryCount(); n > 1 {
			t.Errorf("%d entries are kept", n)
		}
	})
}
