package gossip

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/lib/failing"
)

func TestBlockedUDPIsLoggedOnceAndListedWhileItLasts(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newCluster(t, addr(1))
		defer c.close()
		c.start(1, addr(1))

		var log journal
		var tasks failing.Tasks
		g, err := Open(Config{Join: c.join, Transport: c.net.Transport(addr(2)), Local: Local{Node: "n2"}, Logger: log.logger(), Failing: &tasks})
		if err != nil {
			t.Fatal(err)
		}
		defer g.Close()

		// A network that loses some packets is not blocked.
		var packets atomic.Int64
		c.net.Lose(func(_, _ string) bool { return packets.Add(1)%23 == 0 })
		for range 60 {
			if pass(time.Second); len(tasks.ListMinor()) > 0 {
				t.Fatalf("with few losses, the tasks are %v", tasks.ListMinor())
			}
		}

		c.net.Lose(func(_, _ string) bool { return true })
		pass(10 * time.Minute)
		if minor := tasks.ListMinor(); len(minor) != 1 || len(tasks.List()) > 0 {
			t.Errorf("minor tasks %v, others %v", minor, tasks.List())
		}
		if n := log.count("over TCP but UDP probes failed"); n == 0 || log.count("level=WARN") != 1 {
			t.Errorf("the log has:\n%s", log.buf.String())
		}

		c.net.Lose(nil)
		if pass(time.Minute); len(tasks.ListMinor()) > 0 {
			t.Errorf("UDP works again, but %v", tasks.ListMinor())
		}
	})
}
