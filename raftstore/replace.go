package raftstore

import (
	"errors"
	"fmt"
	"io"
	"runtime"

	"github.com/rollcall/rollcall/internal/memory"
	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/raftstore/internal/statedb"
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

// installRequest describes a snapshot or backup that is to replace the state.
type installRequest struct {
	source     io.Reader
	minIndex   uint64                   // the index of the snapshot, if the header has a lower one
	clusterID  string                   // the cluster that it must belong to; "" for any
	newReplica func() *registry.Replica // returns an empty replica
	memory     memory.Limit             // within which prepareFile loads the replica
	// restart changes the loaded replica before the state is used. May be nil.
	restart func(*registry.Replica)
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

// preparedState is a state that was received, verified and loaded. It only has to replace the
// present one.
type preparedState struct {
	file    *statedb.Replacement
	header  format.FrameHeader // of the snapshot that contained it
	request installRequest
	replica *registry.Replica // nil if it did not fit beside the present one
}

// prepare receives, verifies and loads the state in a snapshot. The old file stays until
// replaceState has made the new one durable under its final name.
func (m *machine) prepare(a installRequest) (*preparedState, error) {
	path, h, err := m.stateDB.Receive(a.source, a.clusterID)
	if err != nil {
		return nil, fmt.Errorf("receive snapshot: %w", err)
	}
	next, err := m.prepareFile(path, h, a)
	if err != nil {
		return nil, fmt.Errorf("read snapshot: %w", err)
	}
	return next, nil
}

// prepareFile is prepare for a state DB that was received already.
func (m *machine) prepareFile(path string, h format.FrameHeader, a installRequest) (*preparedState, error) {
	file, err := m.stateDB.OpenReplacement(path, h, a.minIndex)
	if err != nil {
		return nil, err
	}

	next := &preparedState{file: file, header: h, request: a}
	if err := next.load(a.memory); err != nil && !errors.Is(err, ErrNoMemory) {
		return nil, errors.Join(err, file.Close())
	}
	return next, nil
}

// load loads the file into a new replica, and adopts the file. It returns ErrNoMemory, and has
// changed nothing, if the replica does not fit into limit.
func (p *preparedState) load(limit memory.Limit) error {
	r := p.request.newReplica()
	guard := heapGuard{limit: limit}
	if err := p.file.Load(r, guard.admitRecord); err != nil {
		return err
	}
	p.replica = r

	if p.request.restart == nil {
		return p.file.Adopt(nil)
	}
	p.request.restart(r)
	changes := &statedb.Capture{Index: p.request.minIndex, Renewals: r.Renewals()}
	r.Flush(changes.Add)
	return p.file.Adopt(changes)
}

// replaceState makes a prepared state DB and its replica the current ones; see setReplica. Readers of
// the file wait until both are in place.
func (m *machine) replaceState(next *preparedState, index, term uint64, onSet func(revision uint64)) error {
	if next.replica != nil {
		return m.stateDB.Replace(next.file, func() { m.setReplica(next.replica, index, term, onSet) })
	}

	m.mu.Lock()
	defer m.wakeWaiters()
	defer m.mu.Unlock()

	m.queueCapture(nil) // for reloadAfterFailure
	m.replica = nil
	runtime.GC()

	err := next.load(0)
	if err != nil {
		err = errors.Join(fmt.Errorf("read snapshot: %w", err), next.file.Close())
	} else {
		err = m.stateDB.Replace(next.file, func() { m.setReplicaLocked(next.replica, index, term, onSet) })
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
	written := m.stateDB.Flush()

	m.replica = m.newReplica()
	if err := m.stateDB.Load(m.replica); err != nil {
		m.replica = registry.NewReplica(m.node)
		return errors.Join(written, err)
	}
	m.replica.Expiry().Tick(m.monotonicNow())
	return written
}
