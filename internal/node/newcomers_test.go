package node

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	"github.com/rollcall/rollcall/api/wire"
)

// Each registration comes after the previous one could have been committed.
func TestSessionsThatOpenTogetherShareTheEntriesOfTheirRegistrations(t *testing.T) {
	const sessions, gap, longestWait = 40, 2 * time.Millisecond, 25 * time.Millisecond

	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		s, nodes := &securedCluster{cluster: c}, c.leaderFirst()
		dialer := websocket.Dialer{NetDialContext: s.dial, Subprotocols: []string{wire.SessionJSON}}

		for _, r := range nodes[:2] {
			before := nodes[0].store.Applied()
			var people sync.WaitGroup
			for i := range sessions {
				conn, resp, err := dialer.Dial("ws://"+r.host+":7700"+wire.PathSession, nil)
				c.must(err)
				resp.Body.Close()

				people.Go(func() {
					defer conn.Close()
					time.Sleep(time.Duration(i+1) * gap)

					began := time.Now()
					var grant wire.Grant
					s.sendFrame(conn, fmt.Sprintf(`{"op":"register","rid":1,"id":"%s-%d"}`, r.name, i)).decodeInto(t, &grant)
					if took := time.Since(began); grant.Epoch == 0 || took > longestWait+gap {
						t.Errorf("registration %d on %s took %v: %+v", i, r.name, took, grant)
					}
				})
			}
			people.Wait()

			if entries := nodes[0].store.Applied() - before; entries > sessions/4 {
				t.Errorf("%d registrations on %s took %d entries", sessions, r.name, entries)
			}
		}
	})
}
