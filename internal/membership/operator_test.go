package membership

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/gossip"
)

func TestRemoveNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		n1, n2, n3 := three(t, w)
		if err := n2.m.RemoveNode(t.Context(), "n9"); !errors.Is(err, ErrUnknownNode) || err.Error() != ErrUnknownNode.Error()+": n9" {
			t.Errorf("an unknown node: %v", err)
		}
		if err := n2.m.RemoveNode(t.Context(), "n3"); err != nil { // n2 forwards the request to the leader
			t.Fatal(err)
		}
		if err := <-n3.refused; !errors.Is(err, ErrRemoved) {
			t.Errorf("it was told: %v", err)
		}
		w.expect(t, soon, "n1/i-n1 voter@n1:7701", "n2/i-n2 voter@n2:7701")
		n2.kill(gossip.StatusDead)
		if err := n1.m.RemoveNode(t.Context(), "n1"); !errors.Is(err, ErrQuorum) {
			t.Errorf("the last one alive: %v", err)
		}
	})
}

func TestARemovedNodeIsDismissedAgainWhenItComesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		n1, _, n3 := three(t, w)
		n3.kill(gossip.StatusLeft)
		if err := n1.m.RemoveNode(t.Context(), "n3"); err != nil {
			t.Fatal(err)
		}
		back := w.start(t, n3.said())
		if err := <-back.refused; !errors.Is(err, ErrRemoved) {
			t.Errorf("it was told: %v", err)
		}
		back.kill(gossip.StatusDead)
		wiped := voter("n3")
		wiped.Incarnation = "after"
		w.start(t, wiped)
		w.expect(t, soon, "n1/i-n1 voter@n1:7701", "n2/i-n2 voter@n2:7701", "n3/after voter@n3:7701")
	})
}

// deposedWhileRemoving is a Store whose removals are committed by the next leader.
type deposedWhileRemoving struct {
	Store
	depose func()
}

func (s deposedWhileRemoving) Remove(id string) error {
	defer s.depose()
	return errors.Join(s.Store.Remove(id), errors.New("leadership lost while committing log"))
}

func TestRemovalOutlivesItsLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		var n1, n2 *node
		n1, n2, _ = three(t, w, func(c *Config) { c.Store = deposedWhileRemoving{c.Store, func() { w.lead(n2) }} })
		if err := n1.m.RemoveNode(t.Context(), "n3"); err != nil {
			t.Error(err)
		}
	})
}

// slowly is a Store that needs some time for each removal.
type slowly struct{ Store }

func (s slowly) Remove(id string) error {
	<-time.After(10 * time.Millisecond)
	return s.Store.Remove(id)
}

// TestRemovalsAtOnceLeaveAQuorum: each of the removals alone would leave a quorum, but
// all of them together would not.
func TestRemovalsAtOnceLeaveAQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		slow := func(c *Config) { c.Store = slowly{c.Store} }
		n1, _, _ := three(t, w, slow)
		n4 := w.start(t, voter("n4"), slow)
		w.start(t, voter("n5"), slow)
		<-time.After(soon)
		n4.kill(gossip.StatusDead)
		errs := make(chan error, 3)
		for _, name := range []string{"n2", "n3", "n5"} {
			go func() { errs <- n1.m.RemoveNode(t.Context(), name) }()
		}
		refused := 0
		for range cap(errs) {
			if err := <-errs; errors.Is(err, ErrQuorum) {
				refused++
			} else if err != nil {
				t.Error(err)
			}
		}
		if refused != 1 {
			t.Errorf("%d of three were refused; left are %v", refused, w.members(t))
		}
	})
}

// TestARemovalDoesNotWaitForAnotherForEver: the context of the caller limits the wait.
func TestARemovalDoesNotWaitForAnotherForEver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		n1, _, _ := three(t, w)
		n1.m.changeLock <- struct{}{}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := n1.m.RemoveNode(ctx, "n3"); !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
	})
}

func TestALeaderThatIsRemovedHandsOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		n1, _, _ := three(t, w)
		if err := n1.m.RemoveNode(t.Context(), "n1"); err != nil {
			t.Fatal(err)
		}
		if err := <-n1.refused; !errors.Is(err, ErrRemoved) {
			t.Errorf("it was told: %v", err)
		}
		w.expect(t, 0, "n2/i-n2 voter@n2:7701", "n3/i-n3 voter@n3:7701")
	})
}

// TestALostAnswerIsAskedForAgain: if the answer to a removal was lost, the next answer
// is that the node is unknown. That counts as success.
func TestALostAnswerIsAskedForAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		n1, n2, n3 := three(t, w)
		w.lost = 1
		if err := n2.m.RemoveNode(t.Context(), "n3"); err != nil {
			t.Fatal(err)
		}
		if err := <-n3.refused; !errors.Is(err, ErrRemoved) {
			t.Errorf("it was told: %v", err)
		}
		for _, name := range []string{"n3", "n9"} {
			w.lost = 1
			if err := n2.m.RemoveNode(t.Context(), name); !errors.Is(err, ErrUnknownNode) {
				t.Errorf("%s, once more: %v", name, err)
			}
		}
		w.expect(t, soon, n1.id()+" voter@n1:7701", n2.id()+" voter@n2:7701")
	})
}

// TestALeaderWhoseRemoverIsNotHeardIsRemoved: the next leader tells the removed one to
// stop before its answer has arrived. The node that forwarded the request must not
// report that the node is unknown.
func TestALeaderWhoseRemoverIsNotHeardIsRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		n1, n2, _ := three(t, w)
		w.lost = 1
		if err := n2.m.RemoveNode(t.Context(), "n1"); err != nil {
			t.Error(err)
		}
		if err := <-n1.refused; !errors.Is(err, ErrRemoved) {
			t.Errorf("it was told: %v", err)
		}
	})
}

// TestUnheardIsSaidOn: if the leader did not answer, the node that forwarded the
// request reports that it may have been carried out.
func TestUnheardIsSaidOn(t *testing.T) {
	for range 20 {
		if err := newLeaderAnswer(fmt.Errorf("ask: %w", errLeaderSilent)).decodeError(); !errors.Is(err, errLeaderSilent) || !errors.Is(err, ErrNoLeader) {
			t.Fatal(err)
		}
		if err := newLeaderAnswer(ErrNoLeader).decodeError(); errors.Is(err, errLeaderSilent) || !errors.Is(err, ErrNoLeader) {
			t.Fatal(err)
		}
	}
}

func TestOrdersNeedALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		n1, n2, _ := three(t, w)
		n1.kill(gossip.StatusDead)
		if err := n2.m.RemoveNode(t.Context(), "n1"); !errors.Is(err, ErrNoLeader) {
			t.Errorf("without a leader: %v", err)
		}
		w.lead(n1) // this leader does not answer
		if err := n2.m.Transfer(t.Context(), ""); !errors.Is(err, ErrNoLeader) {
			t.Errorf("with a leader that is gone: %v", err)
		}
	})
}
