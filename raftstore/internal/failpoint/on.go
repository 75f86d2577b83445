//go:build failpoint

package failpoint

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
)

// Env is the environment variable that says where the process ends: NAME=exit, or
// NAME=exit@N for the Nth time that it gets there. NAME=NUMBER replaces one of the
// tunables. Commas separate several settings.
const Env = "ROLLCALL_FAIL"

// ExitCode is the exit code of a process that ended at a failpoint.
const ExitCode = 86

// Names lists the places where the process can end. Each consists of
// the operation and the stage that it has reached.
var Names = []string{
	"directory-made", "file-written", "file-synced", "file-renamed", "database-made", "creation-done",
	"log-append-before", "log-append-inside", "log-append-after",
	"create-journal-before", "create-journal-after", "journal-written",
	"stable-store-before", "stable-store-inside", "stable-store-after",
	"log-cut-before", "log-cut-inside", "log-cut-after",
	"log-clear-before", "log-clear-inside", "log-clear-after",
	"image-write-before", "image-write-inside", "image-write-after",
	"write-node.json-before", "write-node.json-after",
	"snapshot-drained", "snapshot-begun", "snapshot-whole", "snapshot-kept",
	"receive-snapshot-before", "receive-snapshot-after", "install-snapshot-adopted",
	"install-snapshot-before", "install-snapshot-inside", "install-snapshot-after",
	"compact-image-copied", "compact-image-before", "compact-image-synced", "compact-image-renamed", "compact-image-after",
	"compact-log-copied", "compact-log-before", "compact-log-synced", "compact-log-renamed", "compact-log-after",
}

// tunables are the numbers that can be replaced: the bytes of log between two
// snapshots, the size that counts as half of state.db there, and whether writes are synced.
// With sync=0 acknowledged entries are lost in a power failure.
var tunables = []string{"snapshot-bytes", "snapshot-half", "sync"}

// failure holds the settings from the environment.
type failure struct {
	exit  string // name of the failpoint, "" for none
	left  atomic.Int64
	tuned map[string]uint64
}

var injected = mustReadFailure(os.Getenv(Env))

func mustReadFailure(text string) *failure {
	f, err := readFailure(text)
	if err != nil {
		fmt.Fprintln(os.Stderr, Env+":", err)
		os.Exit(2)
	}
	return f
}

func readFailure(text string) (*failure, error) {
	f := &failure{tuned: make(map[string]uint64)}
	for part := range strings.SplitSeq(text, ",") {
		if part == "" {
			continue
		}
		name, value, _ := strings.Cut(part, "=")
		if err := f.parseSetting(name, value); err != nil {
			return nil, err
		}
	}
	return f, nil
}

func (f *failure) parseSetting(name, value string) error {
	if action, times, _ := strings.Cut(value, "@"); action == "exit" && slices.Contains(Names, name) {
		n, err := strconv.ParseInt(times, 10, 64)
		if times == "" {
			n, err = 1, nil
		}
		f.exit = name
		f.left.Store(n)
		return err
	}
	n, err := strconv.ParseUint(value, 10, 64)
	if err != nil || !slices.Contains(tunables, name) {
		return fmt.Errorf("unknown setting %s=%s", name, value)
	}
	f.tuned[name] = n
	return nil
}

// At ends the process at once if the environment names this failpoint. No deferred
// function runs.
func At(doing, stage string) {
	if injected.exit == "" || injected.exit != strings.ReplaceAll(doing, " ", "-")+"-"+stage {
		return
	}
	if injected.left.Add(-1) == 0 {
		fmt.Fprintln(os.Stderr, "failpoint", injected.exit)
		os.Exit(ExitCode)
	}
}

func Tuned(name string, normal uint64) uint64 {
	if n, ok := injected.tuned[name]; ok {
		return n
	}
	return normal
}
