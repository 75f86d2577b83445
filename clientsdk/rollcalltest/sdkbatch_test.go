package rollcalltest_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

func TestANodeRenewsTheBatchesOfAClient(t *testing.T) {
	for _, session := range []bool{false, true} {
		t.Run(fmt.Sprint("session ", session), func(t *testing.T) {
			t.Parallel()
			s := rollcalltest.New(t)
			c := s.Client(clientsdk.Config{Session: session})
			var leases []*clientsdk.Lease
			for i := range 100 {
				leases = append(leases, c.Start(t.Context(), clientsdk.Registration{ID: fmt.Sprint("l", i), TTL: 6 * time.Second}))
			}
			testenv.Eventually(t, time.Minute, "three renewals of each lease", func() bool {
				page, err := c.Alive(t.Context(), clientsdk.Query{})
				return err == nil && len(page.Alive) == len(leases) && !slices.ContainsFunc(page.Alive, func(l wire.Lease) bool { return l.Seq < 3 })
			})

			for l, err := range c.AliveAll(t.Context(), clientsdk.Query{}) {
				if err != nil || l.RTTMS == nil || l.RTTMS.Mean <= 0 {
					t.Fatalf("the node shows the round trips %+v for %s: %v", l.RTTMS, l.ID, err)
				}
			}

			must(admin.New(c).Evict(t.Context(), "l0"))(t)
			if <-leases[0].Done(); !errors.Is(leases[0].Err(), clientsdk.ErrEvicted) || leases[1].Err() != nil {
				t.Errorf("the evicted lease ended with %v, and its neighbor with %v", leases[0].Err(), leases[1].Err())
			}
		})
	}
}
