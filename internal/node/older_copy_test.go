package node

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// expectEventsAfter resumes a watch, and compares the ids of its events.
func (c *cluster) expectEventsAfter(r *runningNode, revision uint64, want ...string) {
	c.t.Helper()
	var page struct{ Events []struct{ ID string } }
	c.mustRequest(r, "GET", fmt.Sprint("/v1/watch?wait_ms=1000&after=", revision), nil, http.StatusOK).decodeInto(c.t, &page)

	var got []string
	for _, e := range page.Events {
		got = append(got, e.ID)
	}
	if !slices.Equal(got, want) {
		c.t.Errorf("after revision %d: got events of %v, want %v", revision, got, want)
	}
}

func TestSoleVoterFromAnOlderCopyRepeatsNoEpoch(t *testing.T) {
	runInBubble(t, func(empty *cluster) {
		c, t := grownCluster{cluster: empty}, empty.t
		start := func() *runningNode {
			r := c.start(1, 0)
			c.awaitReady()
			return r
		}
		n1 := start()
		first := c.grantLease(n1, "first", time.Hour)
		c.grantLease(n1, "second", time.Hour)
		c.stop("n1")
		older := filepath.Join(t.TempDir(), "older")
		c.check(os.CopyFS(older, os.DirFS(c.dataDir("n1"))))

		n1 = start()
		lost := c.grantLease(n1, "lost", time.Hour)
		c.expectEventsAfter(n1, first.Epoch, "second", "lost")
		var catalog wire.Catalog
		c.mustRequest(n1, "GET", fmt.Sprint(wire.PathCatalog, "?wait_ms=1&after=", first.Epoch), nil, http.StatusOK).decodeInto(t, &catalog)
		if got, want := catalog.FirstRevision, lost.Epoch-1; got != want {
			t.Errorf("an agent that resumes: got the origin of indexes %d, want %d", got, want)
		}

		c.stop("n1")
		c.wipeFirst()
		c.check(os.Rename(older, c.dataDir("n1")))
		sleep(time.Second)
		n1 = start()
		if got := c.grantLease(n1, "lost", time.Hour).Epoch; got <= lost.Epoch {
			t.Errorf("got epoch %d, want more than %d", got, lost.Epoch)
		}
		c.renewLease(n1, "first", first.Epoch, 1)
		c.expectEventsAfter(n1, first.Epoch, "second", "lost")
		c.mustRequest(n1, "GET", fmt.Sprint("/v1/watch?wait_ms=1000&after=", lost.Epoch), nil, http.StatusGone)
	})
}
