package node

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

func TestOutagesAreUnknownBetweenABackupAndItsRestore(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		began := time.Now()
		newPostbox(c).start(1, "n1")
		c.awaitReady()
		n := c.nodes["n1"]

		sleep(2 * time.Minute)
		backup, backedUp := c.takeBackup(n), time.Now()
		sleep(5 * time.Minute)
		c.restoreBackup(n, "", backup)
		restored := time.Now()
		sleep(2 * time.Minute)

		near := func(ms int64, want time.Time) bool { return time.UnixMilli(ms).Sub(want).Abs() < 20*time.Second }
		got := n.incidents.Stored().Unknown(wire.DefaultNS, wire.Time(time.Now().UnixMilli()))
		if len(got) != 2 || !near(got[0].To, began) || !near(got[1].From, backedUp) || !near(got[1].To, restored) {
			c.t.Errorf("unknown are %v, want up to %d, and %d to %d", got, began.UnixMilli(), backedUp.UnixMilli(), restored.UnixMilli())
		}
	})
}
