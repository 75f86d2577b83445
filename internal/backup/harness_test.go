package backup

import (
	"bytes"
	"context"
	"encoding/binary"
	"hash/crc32"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/raftstore"
	"github.com/rollcall/rollcall/raftstore/datadir"
)

// emptyState returns what follows the header in the backup of an empty store.
func emptyState(t *testing.T) []byte {
	t.Helper()
	dir, err := datadir.Open(t.TempDir(), "n1")
	check(t, err)
	_, transport := raft.NewInmemTransport("")
	store, err := raftstore.Open(raftstore.Config{
		Dir: dir, Transport: transport, FreeSpace: func() (free, size uint64, err error) { return 1 << 40, 1 << 40, nil },
	})
	check(t, err)
	defer store.Close()
	b, err := store.Backup()
	check(t, err)
	defer b.Close()
	all, err := io.ReadAll(b)
	check(t, err)
	return all[12+binary.BigEndian.Uint32(all[8:]):]
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fakeNode is a Source, and the disk and the log of its Scheduler. It makes a backup per hour
// and keeps three.
type fakeNode struct {
	t                *testing.T
	state            []byte
	dir, cluster, id string
	scheduler        *Scheduler
	stop             func()

	mu sync.Mutex // guards the following
	faults
	log strings.Builder
}

type faults struct {
	copyError error
	damage    bool          // a bit of each copy is wrong
	clock     time.Duration // is added to the time in the header
	hang      chan struct{} // the disk waits for it
	used      uint64        // percent of the disk
	extra     int64         // is added to the size that Copy reports
}

func inBubble(t *testing.T, f func(*testing.T, *fakeNode)) {
	t.Helper()
	state := emptyState(t)
	synctest.Test(t, func(t *testing.T) {
		f(t, &fakeNode{t: t, state: state, dir: filepath.Join(t.TempDir(), "backups"), cluster: "c1", id: "n1"})
	})
}

// start starts or restarts the Scheduler, and waits until it is idle.
func (n *fakeNode) start() {
	if n.stop != nil {
		n.stop()
	}
	s := NewScheduler(Config{
		Dir: n.dir, Interval: time.Hour, Keep: 3, Node: n.id, DataDir: filepath.Join(filepath.Dir(n.dir), "data"),
		Source: n, Space: n.space, Logger: slog.New(slog.NewTextHandler(n, nil)),
	})
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { s.Run(ctx) })
	n.scheduler, n.stop = s, func() { cancel(); running.Wait() }
	n.t.Cleanup(n.stop)
	synctest.Wait()
}

func pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func (n *fakeNode) setFaults(f faults) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.faults = f
}

func (n *fakeNode) currentFaults() faults {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.faults
}

func (n *fakeNode) Write(p []byte) (int, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.log.Write(p)
}

func (n *fakeNode) ClusterID() string           { return n.cluster }
func (n *fakeNode) Ready(context.Context) error { return nil }
func (n *fakeNode) Rank() (rank, nodes int)     { return 0, 1 }

func (n *fakeNode) space(string) (free, size uint64, err error) {
	f := n.currentFaults()
	if f.hang != nil {
		<-f.hang
	}
	return (100 - f.used) << 30, 100 << 30, nil
}

// Copy puts a header of format 2 before the state.
func (n *fakeNode) Copy(context.Context) (io.ReadCloser, raftstore.BackupInfo, error) {
	f, be := n.currentFaults(), binary.BigEndian
	if f.copyError != nil {
		return nil, raftstore.BackupInfo{}, f.copyError
	}
	text := func(s string) []byte { return append([]byte{byte(len(s))}, s...) }
	magic := []byte("ROLLSNAP")
	header := slices.Concat([]byte{2}, make([]byte, 16), be.AppendUint64(nil, uint64(len(n.state)-4)), text(n.cluster), text(n.id),
		be.AppendUint64(nil, uint64(time.Now().Add(f.clock).UnixMilli())), make([]byte, 24))
	header = be.AppendUint32(header, crc32.Checksum(slices.Concat(magic, header), crc32.MakeTable(crc32.Castagnoli)))
	all := slices.Concat(magic, be.AppendUint32(nil, uint32(len(header))), header, n.state)
	if f.damage {
		all[len(all)/2] ^= 1
	}
	info, err := raftstore.ReadBackupInfo(bytes.NewReader(all))
	info.Bytes += f.extra
	return io.NopCloser(bytes.NewReader(all)), info, err
}

func (n *fakeNode) series() series { return series{n.dir, n.cluster, n.id} }

// expectFiles checks the numbers of the node's backups, and that none is unfinished.
func (n *fakeNode) expectFiles(want ...uint64) {
	n.t.Helper()
	l, err := n.series().list()
	check(n.t, err)
	var got []uint64
	for _, m := range l.members {
		got = append(got, m.number)
	}
	if !slices.Equal(got, want) || len(l.unfinished) > 0 {
		n.t.Fatalf("%s of %s has the backups %v and %v, want %v", n.id, n.cluster, got, l.unfinished, want)
	}
}

func (n *fakeNode) expectLog(text string) {
	n.t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	if !strings.Contains(n.log.String(), text) {
		n.t.Errorf("the log lacks %q:\n%s", text, n.log.String())
	}
}

// metrics returns the values by name; the counter's by its label.
func (n *fakeNode) metrics() map[string]float64 {
	n.t.Helper()
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(n.scheduler)
	families, err := registry.Gather()
	check(n.t, err)
	values := make(map[string]float64)
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if m.GetCounter() != nil {
				values[m.GetLabel()[0].GetValue()] = m.GetCounter().GetValue()
			} else {
				values[f.GetName()] = m.GetGauge().GetValue()
			}
		}
	}
	return values
}

func (n *fakeNode) expectMetric(name string, want float64) {
	n.t.Helper()
	if got, ok := n.metrics()[name]; !ok || got != want {
		n.t.Errorf("%s is %v, want %v", name, got, want)
	}
}

func writeFile(t *testing.T, path string, content []byte) {
	t.Helper()
	check(t, os.MkdirAll(filepath.Dir(path), 0o700))
	check(t, os.WriteFile(path, content, 0o600))
}
