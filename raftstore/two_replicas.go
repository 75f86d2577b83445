package raftstore

import (
	"errors"
	"fmt"
	"runtime"

	"github.com/rollcall/rollcall/internal/memory"
	"github.com/rollcall/rollcall/registry"
)

// A snapshot or a backup is loaded beside the present replica, which serves readers meanwhile. If the
// memory does not hold both, the load is abandoned. The present replica then goes first, and readers
// wait for the new one.

// ErrNoMemory is returned for a state that exceeds the memory limit together with the present one.
var ErrNoMemory = errors.New("it does not fit into the memory beside the present state")

// heapCheckEvery is the number of loaded records between two looks at the heap.
const heapCheckEvery = 4096

// heapGuard ends a load that would exceed a memory limit. Its zero value ends none.
type heapGuard struct {
	limit   memory.Limit
	records int
}

// admitRecord returns ErrNoMemory if the heap has no space for further records.
func (g *heapGuard) admitRecord() error {
	due := g.limit != 0 && g.records%heapCheckEvery == 0
	g.records++

	// A tenth may be garbage, so that the collections are far apart.
	most := g.limit.ForTwoStates()
	if !due || memory.Heap() <= most+most/10 {
		return nil
	}

	runtime.GC()
	if memory.Heap() > most {
		return ErrNoMemory
	}
	return nil
}

// newInstallRequest returns a request that loads a state beside the present replica, if there is one.
func (m *machine) newInstallRequest() installRequest {
	m.mu.RLock()
	defer m.mu.RUnlock()

	a := installRequest{newReplica: m.newReplica}
	if m.replica != nil {
		a.memory = m.memory
	}
	return a
}

// replaceState makes a prepared image and its replica the current ones; see setReplica. Readers of
// the file wait until both are in place.
func (m *machine) replaceState(next *preparedImage, index, term uint64, onSet func(revision uint64)) error {
	if next.replica != nil {
		return m.image.replaceWith(next, func() { m.setReplica(next.replica, index, term, onSet) })
	}

	m.mu.Lock()
	defer m.wakeWaiters()
	defer m.mu.Unlock()

	m.queueCapture(nil) // for reloadAfterFailure
	m.replica = nil
	runtime.GC()

	err := next.load(0)
	if err != nil {
		err = errors.Join(fmt.Errorf("read snapshot: %w", err), next.db.Close())
	} else {
		err = m.image.replaceWith(next, func() { m.setReplicaLocked(next.replica, index, term, onSet) })
	}
	if err != nil {
		next.replica = nil
		return m.stopApplying(errors.Join(err, m.reloadAfterFailure()))
	}
	return nil
}

// reloadAfterFailure loads the replica that replaceState has dropped, so that readers see the old
// state until the node has stopped. It lacks the latest renewals. The caller holds the lock.
func (m *machine) reloadAfterFailure() error {
	written := m.image.writeQueue()

	m.image.writeLock.Lock()
	defer m.image.writeLock.Unlock()

	m.replica = m.newReplica()
	if err := loadImage(m.image.db, m.replica); err != nil {
		m.replica = registry.NewReplica(m.node)
		return errors.Join(written, err)
	}
	m.replica.Tick(m.monotonicNow())
	return written
}
