package snapshots

import (
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"go.uber.org/goleak"

	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/raftstore/internal/storetest"
	"github.com/rollcall/rollcall/raftstore/internal/watchdog"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// writeStream adds a snapshot that ends at index, with any content.
func writeStream(dataDir string, index uint64, stream []byte) error {
	meta := raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Index: index, Term: 1}
	return Write(dataDir, meta, func(w io.Writer) error {
		_, err := w.Write(stream)
		return err
	})
}

func TestOnlyACompleteStreamBecomesTheNewest(t *testing.T) {
	dataDir := t.TempDir()
	stream := storetest.Frame(t, format.FrameHeader{Index: 5}, []byte("state"))
	must(t, writeStream(dataDir, 5, stream))

	for name, bad := range map[string][]byte{
		"cut off":          stream[:len(stream)-1],
		"beyond its index": storetest.Frame(t, format.FrameHeader{Index: 10}, []byte("state")),
	} {
		if err := writeStream(dataDir, 9, bad); err == nil {
			t.Errorf("%s: got no error, want one", name)
		}
	}

	newest, err := Newest(dataDir)
	must(t, err)
	if newest.Index != 5 {
		t.Errorf("got a snapshot that ends at entry %d, want 5", newest.Index)
	}
	if _, all := Sizes(dataDir); all != uint64(len(stream)) {
		t.Errorf("got %d bytes of snapshots, want %d", all, len(stream))
	}
	must(t, VerifyNewest(dataDir, "", ""))
}

// failingGate is the Gate for snapshots that never reach Raft.
type failingGate struct{ Gate }

func (failingGate) Failure(err error) raft.RPCResponse { return raft.RPCResponse{Error: err} }

func TestFollowerReportsSnapshotsThatItCannotInstall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tasks := new(failing.Tasks)
		store, err := Open(Config{DataDir: t.TempDir(), Logger: slog.New(slog.DiscardHandler), RaftLogger: hclog.NewNullLogger(), Failing: tasks})
		must(t, err)
		_, transport := raft.NewInmemTransport("n1")
		receiver := NewReceiver(store, ReceiverConfig{
			Gate:       failingGate{},
			Transport:  transport,
			Disk:       watchdog.New(),
			CheckSpace: func(uint64) error { return nil },
		})

		request := &raft.InstallSnapshotRequest{
			SnapshotVersion: raft.SnapshotVersionMax, LastLogIndex: 99, Size: 100, Configuration: raft.EncodeConfiguration(raft.Configuration{}),
		}
		for range 2 {
			time.Sleep(receiveTask.Grace)
			receiver.Receive(t.Context(), request, strings.NewReader("cut off"))
		}
		if list := tasks.List(); len(list) != 1 || list[0].Name != receiveTask.Name {
			t.Errorf("got the failing tasks %+v, want only %s", list, receiveTask.Name)
		}
	})
}
