//go:build failpoint

package raftstore

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/raftstore/internal/failpoint"
	"github.com/rollcall/rollcall/raftstore/internal/raftlog"
	"github.com/rollcall/rollcall/raftstore/internal/statedb"
	"github.com/rollcall/rollcall/raftstore/internal/storetest"
)

// failingAt says in what kind of directory a failpoint is reached, and how often at
// least. The test fails at each of these times.
type failingAt struct {
	fixture func(*testing.T, *acknowledged) string
	times   []int
}

// first returns the path of a directory that does not exist yet.
func first(t *testing.T, _ *acknowledged) string { return filepath.Join(t.TempDir(), "a", "b") }

func where(point string) failingAt {
	switch point {
	case "directory-made":
		return failingAt{first, []int{1, 2, 3}} // two parent directories, and snapshots
	case "database-made":
		return failingAt{first, []int{1, 2}}
	case "file-written", "file-synced":
		return failingAt{first, []int{1, 2, 3, 4, 5}} // node.json when it is created, complete, in a cluster and at a rules level; the journal
	case "file-renamed":
		return failingAt{first, []int{1, 2, 3, 4, 5, 6, 7}} // these, and two databases
	case "log-append-before", "log-append-after": // an append to the journal passes journal-written instead of inside
		return failingAt{first, []int{1, 2, 4, 5, 6}} // the fourth begins the journal
	case "stable-store-before", "stable-store-inside", "stable-store-after":
		return failingAt{first, []int{1, 2, 3}} // the term of the bootstrap, that of the election, and the vote
	case "creation-done":
		return failingAt{first, []int{1, 2, 3, 4}}
	case "write-node.json-before", "write-node.json-after", "create-journal-before", "create-journal-after":
		return failingAt{first, []int{1}}
	}
	switch doing, _, _ := strings.Cut(point, "-snapshot-"); {
	case doing == "receive":
		return failingAt{halfInstalled, []int{1, 2, 3}} // the header, a piece, the trailer
	case doing == "install":
		return failingAt{halfInstalled, []int{1}}
	case strings.HasPrefix(point, "log-clear-"):
		return failingAt{superseded, []int{1}}
	}
	return failingAt{first, []int{1, 2, 4}}
}

// halfInstalled returns a directory as a crash leaves it after a snapshot has arrived
// and before it is installed: state.db is older than the snapshot.
func halfInstalled(t *testing.T, a *acknowledged) string { return older(t, a, statedb.FileName) }

// superseded returns a directory as a crash leaves it after a snapshot was installed
// and before the entries that it replaces are removed: the log ends before the
// snapshot.
func superseded(t *testing.T, a *acknowledged) string { return older(t, a, raftlog.FileName) }

// older creates a directory with a snapshot, and replaces one file with a copy from
// before it.
func older(t *testing.T, a *acknowledged, name string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "data")
	synctest.Test(t, func(t *testing.T) {
		s := openSingle(t, path)
		fill(t, s, 3)
		must(t, s.machine.flush())
		putBack := storetest.CopyOf(t, path, name)
		fill(t, s, 6)
		must(t, s.Snapshot())
		must(t, s.Close())
		putBack()
	})
	for i := range 6 {
		a.leases[fmt.Sprintf("web-%d", i)] = uint64(i) + 1
	}
	return path
}

// TestFailpoints ends a writing process at every failpoint, each time that it is
// reached. The process must start again without help, and have all that it had
// acknowledged. Then it continues, is killed at a random time, and is checked again.
func TestFailpoints(t *testing.T) {
	deaths := 0
	for _, point := range failpoint.Names {
		t.Run(point, func(t *testing.T) {
			at := where(point)
			for _, n := range at.times {
				a := &acknowledged{make(map[string]uint64), make(map[int]bool)}
				path := at.fixture(t, a)
				dieAt(t, path, fmt.Sprintf("%s=exit@%d", point, n), a)
				synctest.Test(t, func(t *testing.T) { checkSurvived(t, path, a) })
				runAndKill(t, path, 80*time.Millisecond, false, a)
				synctest.Test(t, func(t *testing.T) { checkSurvived(t, path, a) })
				deaths++
			}
		})
	}
	t.Logf("%d deaths at %d failpoints", deaths, len(failpoint.Names))
}

// dieAt runs the child until it ends at the failpoint. The test fails if it does not.
func dieAt(t *testing.T, path, fail string, a *acknowledged) {
	t.Helper()
	child := exec.Command(os.Args[0])
	child.Env = append(os.Environ(), childEnv+"="+path, failpoint.Env+"="+fail)
	var out, said bytes.Buffer
	child.Stdout, child.Stderr = &out, &said
	must(t, child.Start())
	timer := time.AfterFunc(20*time.Second, func() { child.Process.Kill() })
	defer timer.Stop()
	_ = child.Wait() // the exit code is checked below
	for line := range strings.Lines(out.String()) {
		if strings.HasSuffix(line, "\n") && !a.hear(line) {
			t.Errorf("%s: child: %s", fail, line)
		}
	}
	if code := child.ProcessState.ExitCode(); code != failpoint.ExitCode {
		t.Errorf("%s was not reached: exit code %d, %s", fail, code, said.String())
	}
}
