package node

import (
	"errors"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// TestEndDoesNotWaitForEver: a hung disk blocks Raft and everything that waits for Raft.
// The process must end all the same.
func TestEndDoesNotWaitForEver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &Node{http: new(http.Server)}
		release := make(chan struct{})
		var parts sync.WaitGroup
		parts.Go(func() { <-release })
		began := time.Now()
		if err := n.closeAndWait(&parts); !errors.Is(err, errHeldUp) || time.Since(began) != closeWithin {
			t.Errorf("ended after %v with %v", time.Since(began), err)
		}
		close(release)
		synctest.Wait()
		if err := n.closeAndWait(&parts); err != nil {
			t.Errorf("with nothing held up: %v", err)
		}
	})
}

// TestAStoppingLeaderHandsOverToWhoAnswers: even if another voter has just
// failed, the next leader takes over at once, not after an election time-out.
func TestAStoppingLeaderHandsOverToWhoAnswers(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		for i := 1; i <= 5; i++ {
			c.startNode(i, 5)
		}
		c.awaitReady()
		for range 2 {
			leader := c.awaitLeader()
			away := c.anyFollower()
			c.isolateNode(away)
			sleep(1500 * time.Millisecond)
			began := time.Now()
			leader.stop()
			for c.awaitLeader() == leader {
				sleep(time.Millisecond)
			}
			if took := time.Since(began); took > 250*time.Millisecond {
				c.t.Errorf("the next leader serves %v after the stop of %s", took, leader.name)
			}
			c.reconnectNode(away)
			leader.stopAndCheck(t)
			delete(c.nodes, leader.name)
		}
	})
}

// TestACutOffNodeEndsAtOnce: if no peer answers, a node that is killed or stopped does not
// wait for one.
func TestACutOffNodeEndsAtOnce(t *testing.T) {
	for _, test := range []struct {
		leader, stopped bool
		within          time.Duration
	}{
		{leader: true, within: 200 * time.Millisecond},
		{leader: false, within: 200 * time.Millisecond},
		{leader: true, stopped: true, within: time.Second},
		{leader: false, stopped: true, within: time.Second},
	} {
		t.Run(fmt.Sprintf("leader %v, stopped %v", test.leader, test.stopped), func(t *testing.T) {
			runInBubble(t, func(c *cluster) {
				c.startThreeNodes()
				r := c.anyFollower()
				if test.leader {
					r = c.awaitLeader()
				}
				c.isolateNode(r)
				sleep(5 * time.Second)
				began := time.Now()
				if test.stopped {
					r.stopAndCheck(t)
				} else {
					r.stopWithError(errKilled)
					<-r.done
					r.done <- nil
				}
				if took := time.Since(began); took > test.within {
					t.Errorf("it took %v", took)
				}
			})
		})
	}
}

// TestHelpersEnd: a goroutine that is requested too late is not started, and the caller
// learns that.
func TestHelpersEnd(t *testing.T) {
	var h workerGroup
	release, began := make(chan struct{}), make(chan struct{})
	if !h.Go(func() { close(began); <-release }) {
		t.Fatal("it did not begin")
	}
	<-began
	waited := make(chan struct{})
	go func() {
		h.Wait()
		close(waited)
	}()
	close(release)
	<-waited
	if h.Go(func() { t.Error("it began after the end") }) {
		t.Error("it was said to have begun after the end")
	}
	h.Wait()
}
