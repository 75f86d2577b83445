//go:build e2e && linux

package locks_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/internal/sdk/transport"
	"github.com/rollcall/rollcall/internal/tools/lab"
)

// victim is a holder that keeps writing until a fault stops it.
type victim struct {
	*contender
	process *process
	turn    *turn
	lease   string // its id
}

// holderFault is something that happens to a holder.
type holderFault struct {
	name   string
	inject func(*contest, *victim) lab.Undo
	exit   int // the victim's exit code; 0 if it may keep the lock
}

var (
	killHolder   = &holderFault{"kill", (*contest).kill, -1}
	pauseHolder  = &holderFault{"pause only rollcall of", (*contest).pause, exitLost}
	freezeHolder = &holderFault{"freeze", (*contest).freeze, exitLost}
	cutHolder    = &holderFault{"cut off", (*contest).cut, exitLost}
	evictHolder  = &holderFault{"evict", (*contest).evict, exitLost}
	keepHolder   = &holderFault{"prolong the turn of", (*contest).prolong, 0}
)

func nothingToUndo() error { return nil }

// kill kills rollcall or the program with the library, but neither the watchdog nor the command.
func (c *contest) kill(v *victim) lab.Undo {
	v.process.killed.Store(true)
	v.Signal(syscall.SIGKILL)
	return nothingToUndo
}

func (c *contest) pause(v *victim) lab.Undo {
	v.Pause()
	return func() error { v.Resume(); return nil }
}

// freeze stops all processes of the holder. The writers wake up first, so that the watchdog
// cannot kill them before the fence has had to refuse them.
func (c *contest) freeze(v *victim) lab.Undo {
	thaw := v.Freeze()
	c.fence.locked(func() { v.turn.frozen = now() })
	return func() error {
		var writers []int
		c.fence.locked(func() { writers = slices.Clone(v.turn.pids) })
		for _, pid := range writers {
			_ = syscall.Kill(pid, syscall.SIGCONT)
		}
		if v.lease != "" && !c.t.Failed() {
			c.awaitFence("the woken holder is refused", func() bool { return v.turn.lateRefused > 0 })
		}
		return thaw()
	}
}

func (c *contest) cut(v *victim) lab.Undo { return c.partition(v.Host) }

// partition drops all packets between a host and the nodes.
func (c *contest) partition(h *lab.Host) lab.Undo {
	// The nodes have the addresses 1 to 3.
	const allNodes = "10.199.0.0/30"
	inbound, err := h.DropFrom(allNodes)
	c.must(err)
	outbound, err := h.DropTo(allNodes)
	c.must(err)
	return lab.UndoAll(inbound, outbound)
}

func (c *contest) evict(v *victim) lab.Undo {
	if _, err := admin.New(c.client).Evict(c.t.Context(), v.lease); !transport.IsNotFound(err) && !errors.Is(err, wire.CodeLeaseEnded) {
		c.must(err)
	}
	return nothingToUndo
}

// prolong lets the holder work for longer than its TTL, so that it has to renew its lease during a node's fault.
func (c *contest) prolong(v *victim) lab.Undo {
	c.fence.locked(func() { v.turn.length = sdkTTL + time.Second })
	return nothingToUndo
}

// catch waits for the next holder of a kind, and until all its writers run.
func (c *contest) catch(k kind) *victim {
	c.t.Helper()
	f, writers := c.fence, 1
	if k.isCommand() {
		writers = 3
	}
	f.locked(func() { f.wanted, f.caught = k, nil })
	var v victim
	c.awaitFence(fmt.Sprintf("a %s contender holds the lock", k), func() bool {
		if v.turn = f.caught; v.turn != nil && v.turn.epoch < f.highest { // it has lost the lock already
			f.wanted, f.caught, v.turn = k, nil, nil
		}
		return v.turn != nil && len(v.turn.pids) == writers
	})
	v.contender = c.contenders[v.turn.holder]
	v.process = v.contender.process.Load()
	return &v
}

// slotOf returns the id of the lease that holds or blocks the lock with an epoch, or "".
func (c *contest) slotOf(epoch uint64) string {
	c.t.Helper()
	var state *wire.Lock
	c.await("the lock can be read", func(ctx context.Context) (err error) {
		state, err = c.client.LockState(ctx, lockName, clientsdk.Linearizable)
		return err
	})
	for _, holder := range state.Holders {
		if holder.Epoch == epoch {
			return holder.ID
		}
	}
	for _, slot := range state.Blocked {
		if slot.Epoch == epoch {
			return slot.ID
		}
	}
	return ""
}

// strike injects a fault into a holder. A fault counts only if the victim still has its slot
// afterwards. On a busy machine it may have lost the lock earlier, and then strike tries another.
func (c *contest) strike(fault *holderFault, k kind) (v *victim, heal func()) {
	c.t.Helper()
	for range 5 {
		v = c.catch(k)
		if v.lease = c.slotOf(v.turn.epoch); v.lease == "" {
			continue
		}
		c.logf("%s %s (epoch %d)", fault.name, v.Name, v.turn.epoch)
		heal = c.healer(fault.inject(c, v))
		if c.slotOf(v.turn.epoch) != "" {
			return v, heal
		}
		c.logf("it had lost the lock already")
		v.lease = ""
		c.awaitHandover()
		heal()
	}
	c.t.Fatalf("the fault %q never hit a %s holder", fault.name, k)
	return nil, nil
}

// healer returns a function that undoes a fault. A test that fails before calling it undoes the
// fault at its end, because the next test uses the same hosts.
func (c *contest) healer(undo lab.Undo) func() {
	once := sync.OnceFunc(func() {
		if err := undo(); err != nil {
			c.t.Error(err)
		}
	})
	c.t.Cleanup(once)
	return once
}

// nodeFault is something that happens to node i.
type nodeFault struct {
	name   string
	inject func(c *contest, i int) lab.Undo
}

var (
	killNode = &nodeFault{"kill", func(c *contest, i int) lab.Undo {
		c.hosts[i].Kill()
		return c.cluster.Nodes[i].Start
	}}
	pauseNode = &nodeFault{"pause", func(c *contest, i int) lab.Undo { return c.hosts[i].Freeze() }}
	// The contenders still reach a node that is cut off, so it could mislead them.
	cutNode = &nodeFault{"cut off", func(c *contest, i int) lab.Undo { return c.partition(c.hosts[i]) }}
)

// strikeNode injects a fault into the node that is offset places after the leader. It returns
// when the fault shows: the node is not ready, and another node leads.
func (c *contest) strikeNode(fault *nodeFault, offset int) (heal func()) {
	c.t.Helper()
	var leader int
	c.await("the nodes agree on a leader", func(ctx context.Context) (err error) {
		leader, err = c.cluster.Leader(ctx)
		return err
	})
	i := (leader + offset) % nodes
	node, witness := c.cluster.Nodes[i], c.cluster.Nodes[(i+1)%nodes]
	c.logf("%s %s (%s leads)", fault.name, node.ID, c.cluster.Nodes[leader].ID)
	heal = c.healer(fault.inject(c, i))
	client, err := clientsdk.New(clientsdk.Config{Endpoints: []string{"http://" + witness.HTTP}})
	c.must(err)
	defer client.Close()
	c.await("the other nodes carry on alone", func(ctx context.Context) error {
		view, err := admin.New(client).Cluster(ctx)
		if err != nil {
			return err
		}
		if view.Leader == "" || view.Leader == node.ID {
			return fmt.Errorf("%s names the leader %q", witness.ID, view.Leader)
		}
		ctx, cancel := context.WithTimeout(ctx, ttl/4)
		defer cancel()
		if c.cluster.CheckReady(ctx, node) == nil {
			return fmt.Errorf("%s is ready", node.ID)
		}
		return nil
	})
	return heal
}

func (c *contest) logf(format string, args ...any) {
	c.t.Helper()
	c.t.Logf("%s: %s", c.fence.clock(now()), fmt.Sprintf(format, args...))
}
