// Backdate writes the data directory of a one-node cluster that has been running for hours, so
// that tests of the dashboard need not wait for them. It reads one step per line of standard
// input, as JSON and in the order of time.
//
// Usage: backdate DIR NODE RAFT_ADDRESS
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore"
	"github.com/rollcall/rollcall/raftstore/datadir"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

const (
	maxCommands = 1000    // in one entry
	maxAdvance  = 600_000 // milliseconds by which one entry advances cluster time

	// keptMS is the age of the oldest events that are written. The node's --event-age then decides which stay.
	keptMS = 90 * 24 * 60 * 60 * 1000
)

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: backdate DIR NODE RAFT_ADDRESS")
	}
	if err := run(os.Args[1], os.Args[2], os.Args[3], os.Stdin); err != nil {
		log.Fatal(err)
	}
}

func run(path, node, address string, steps io.Reader) error {
	dir, err := datadir.Open(path, node)
	if err != nil {
		return err
	}
	clusterID := uuid.NewString()
	if err := dir.SetCluster(clusterID); err != nil {
		return errors.Join(err, dir.Close())
	}
	_, transport := raft.NewInmemTransport(raft.ServerAddress(address))
	store, err := raftstore.Open(raftstore.Config{Dir: dir, Transport: transport, ElectAtOnce: true, EnqueueTimeout: time.Minute})
	if err != nil {
		return err
	}
	if err := store.Bootstrap(address); err != nil {
		return errors.Join(err, store.Close())
	}
	for !store.IsLeader() {
		<-store.Leadership()
	}
	w := writer{store: store, node: node, clusterID: clusterID}
	return errors.Join(w.writeSteps(steps), store.Close())
}

// writer commits the commands of steps with the same time together.
type writer struct {
	store           *raftstore.Store
	node, clusterID string
	wall            int64
	advance         uint32
	pending         []registry.Command
}

func (w *writer) writeSteps(steps io.Reader) error {
	decoder := json.NewDecoder(steps)
	decoder.DisallowUnknownFields()
	for decoder.More() {
		var s step
		if err := decoder.Decode(&s); err != nil {
			return err
		}
		if err := w.moveTo(s.At); err != nil {
			return err
		}
		var live lease.Lease
		w.store.View(func(r *registry.Replica, _ time.Duration) { live, _ = r.Leases().Get(s.NS, s.ID) })
		command, err := s.command(&live, w.store.Term())
		if err != nil {
			return err
		}
		w.pending = append(w.pending, command)
	}
	if err := w.moveTo(time.Now().UnixMilli()); err != nil {
		return err
	}
	return w.commit()
}

// moveTo prepares the entry for a command at a wall time.
func (w *writer) moveTo(wall int64) error {
	if w.wall == 0 {
		w.wall = wall
		w.pending = []registry.Command{
			&registry.Serve{Term: w.store.Term(), ClusterID: w.clusterID, Retention: registry.Retention{History: history.Limits{EventMS: keptMS}}},
			&registry.SetRules{Level: core.LatestRules, FirstRevision: registry.FirstRevision(wall)},
		}
	}
	for w.wall < wall || len(w.pending) >= maxCommands {
		if err := w.commit(); err != nil {
			return err
		}
		w.advance = uint32(min(wall-w.wall, maxAdvance))
		w.wall += int64(w.advance)
	}
	return nil
}

func (w *writer) commit() error {
	entry := registry.Entry{Wall: w.wall, Advance: w.advance, Proposer: w.node, Commands: w.pending}
	outcome, err := w.store.Propose(entry.Append(nil)).Wait()
	if err != nil {
		return err
	}
	for i, result := range outcome.Results {
		if result.Code != core.OK {
			return fmt.Errorf("%+v was refused: %v", w.pending[i], result.Code)
		}
	}
	w.pending = nil
	return nil
}
