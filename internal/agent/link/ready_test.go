package link

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/node/config"
)

// The first listing comes before the first copy, so only later changes show the agent's own records.
func TestAReadyAgentListsItsOwnRecords(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		a := c.newAgent("a", "web")
		for _, losses := range []int32{0, 3} { // a first start, and a restart on a bad network
			var reads atomic.Int32
			a.intercept(func(r request) error {
				switch {
				case r.isCopy():
					sleep(100 * time.Millisecond)
				case strings.Contains(r.query, "after="):
					sleep(300 * time.Millisecond)
					if reads.Add(1) <= losses {
						return errors.New("lost by the test")
					}
				}
				return nil
			})

			r := a.serve(0)
			r.want(0, "", "web")
			if node := r.send(t.Context(), "GET", "catalog/node/a?stale", "").Body.String(); !strings.Contains(node, `"Node":"a"`) {
				t.Errorf("the agent's own node is %s", node)
			}

			a.stop()
			a = a.successor("web")
		}
	})
}
