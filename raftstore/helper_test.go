package raftstore

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/goleak"

	"github.com/rollcall/rollcall/raftstore/datadir"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

func TestMain(m *testing.M) {
	if child := os.Getenv(childEnv); child != "" {
		os.Exit(writeUntilKilled(child))
	}
	goleak.VerifyTestMain(m)
}

func openDir(t testing.TB, path string) *datadir.Dir {
	t.Helper()
	d, err := datadir.Open(path, "n1")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return d
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func entry(commands ...registry.Command) []byte {
	e := registry.Entry{Wall: time.Now().UnixMilli(), Advance: 10, Proposer: "n1", Commands: commands}
	return e.Append(nil)
}

func grant(id string) *registry.Grant {
	return &registry.Grant{NS: "default", ID: id, TTL: 10_000, Spec: lease.Spec{Service: "web", Address: "10.0.0.1"}}
}

func renew(epoch, seq uint64) *registry.Renew {
	return &registry.Renew{Beats: registry.Beats(nil).Append(epoch, seq)}
}

// unhurried is an EnqueueTimeout that no delay of the machine reaches. After a shorter
// time-out Raft may refuse an entry although its queue has room.
const unhurried = time.Minute

// option changes a store's configuration.
type option func(*Config)

// openSingle opens a store. On the first start it bootstraps a cluster of one.
func openSingle(t testing.TB, path string, options ...option) *Store {
	t.Helper()
	d, err := datadir.Open(path, "n1")
	must(t, err)
	_, transport := raft.NewInmemTransport("n1")
	cfg := Config{Dir: d, Transport: transport, Logger: slog.New(slog.DiscardHandler), EnqueueTimeout: unhurried}
	for _, o := range options {
		o(&cfg)
	}
	fresh := d.Fresh()
	s, err := Open(cfg)
	if err != nil {
		d.Close()
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	if fresh {
		must(t, s.Bootstrap("n1"))
	}
	lead(t, s)
	return s
}

// lead waits until s leads and has applied its whole log.
func lead(t testing.TB, s *Store) {
	t.Helper()
	select {
	case l := <-s.Leadership():
		if !l.Leading {
			t.Fatal("told that it does not lead")
		}
	case <-time.After(time.Minute):
		t.Fatal("no leadership")
	}
	must(t, s.AwaitIndex(t.Context(), s.raft.LastIndex()))
}

func propose(t testing.TB, s *Store, commands ...registry.Command) registry.Outcome {
	t.Helper()
	out, err := s.Propose(entry(commands...)).Wait()
	must(t, err)
	return out
}

// fill grants n leases and renews each once. Each command has an entry of its own.
func fill(t testing.TB, s *Store, n int) (epochs []uint64) {
	t.Helper()
	for i := range n {
		out := propose(t, s, grant(fmt.Sprintf("web-%d", i)))
		epochs = append(epochs, out.Results[0].Lease.Epoch)
		propose(t, s, renew(epochs[i], uint64(i)+1))
	}
	return epochs
}

func digest(s *Store) (d uint64, index uint64) {
	s.View(func(r *registry.Replica, _ time.Duration) { d, index = r.Digest(), r.Index() })
	return d, index
}

func isNotLeader(err error) bool     { return errors.Is(err, ErrNotLeader) }
func isIndeterminate(err error) bool { return errors.Is(err, ErrIndeterminate) }

// trail sets how many entries a snapshot leaves in the log.
func trail(t *testing.T, s *Store, n uint64) {
	t.Helper()
	must(t, s.reloadConfig(func(c *raft.ReloadableConfig) { c.TrailingLogs = n }))
}
