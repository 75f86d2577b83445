package query

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/alert"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/lib/textfile"
)

const watchStateFormat = 1

// maxPlainState limits a state file without alerts, in bytes beyond its filter.
const maxPlainState = 64 << 10

// watchState is the content of the file of --state. It needs no cluster id: a new or restored
// cluster begins above all earlier revisions, and answers an earlier one with compacted.
type watchState struct {
	Format      int    `json:"format"`
	Filter      string `json:"filter"`
	HalfDone    uint64 `json:"half_done,omitempty"` // the last takeover whose event offline was delivered
	alert.State        // its Revision is nil until the file exists; a watch without --format has nothing else
}

// watchStateFile is a state file that this process has locked.
type watchStateFile struct {
	watchState
	path string
	lock *os.File // a file of its own, since each save replaces the state file
}

// watchFilterText writes a filter as its command line. Equal filters have the same text.
func watchFilterText(ns string, q clientsdk.WatchQuery, on []string) string {
	words := []string{q.Service}
	addFlag := func(name string, values ...string) {
		for _, value := range slices.Compact(slices.Sorted(slices.Values(values))) {
			if value != "" {
				words = append(words, name, value)
			}
		}
	}
	addFlag("--ns", cmp.Or(ns, wire.DefaultNS))
	addFlag("--id", q.IDs...)
	addFlag("--owner", q.Owners...)
	addFlag("--prefix", q.Prefix)
	addFlag("--tag", q.Tags...)
	addFlag("--on", on...)
	return joinNonEmpty(" ", words)
}

// openWatchState locks a state file, and reads up to maxSize bytes of it if it exists. The caller closes it.
func openWatchState(path, filter string, maxSize int) (*watchStateFile, error) {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target // a save must replace the file, not a link to it
	}
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return nil, exit.Usagef("--state %s: want a regular file", path)
	}
	lock, err := os.OpenFile(path+".lock", os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("--state needs a directory that it can write to: %w", err)
	}
	s := &watchStateFile{path: path, lock: lock}
	if err := tryLockFile(lock); err != nil {
		s.close()
		return nil, fmt.Errorf("cannot lock %s (%w): if another rollcall watch uses it, stop that one or name another file", path, err)
	}
	if err := s.readState(filter, maxSize); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (s *watchStateFile) readState(filter string, maxSize int) error {
	content, err := textfile.Read(s.path, maxSize)
	switch {
	case errors.Is(err, os.ErrNotExist):
		s.watchState = watchState{Format: watchStateFormat, Filter: filter}
	case err != nil:
		return fmt.Errorf("read the state: %w", err)
	case json.Unmarshal(content, &s.watchState) != nil || s.Format != watchStateFormat || s.Revision == nil:
		return fmt.Errorf("%s is not a state file of this rollcall watch: name another file, or remove it to start with new events", s.path)
	case s.Filter != filter:
		return exit.Usagef("%s belongs to the filter %q, not %q: name another file; with --after %d it begins where this one stopped",
			s.path, s.Filter, filter, *s.Revision)
	}
	return nil
}

// resumeIn keeps a watch in the namespace of its file, since the position and the alerts are of no use in another.
func (s *watchStateFile) resumeIn(c *command.Connection) error {
	if s.Revision != nil && !c.ResumeNamespace(s.NS) {
		return exit.Usagef("%s belongs to namespace %s, which an earlier token chose: name another file", s.path, s.NS)
	}
	return nil
}

// saveRevision returns when the revision is on disk. After a crash the file has the old
// revision or the new one.
func (s *watchStateFile) saveRevision(revision uint64) error {
	if s.Revision != nil && *s.Revision == revision {
		return nil
	}
	return s.saveAlerts(alert.State{Revision: &revision, NS: s.NS})
}

// saveHalfDone saves a position between the two events that --presence makes of a takeover.
func (s *watchStateFile) saveHalfDone(position, takeover uint64) error {
	s.HalfDone = takeover
	return s.saveAlerts(alert.State{Revision: &position, NS: s.NS})
}

// saveAlerts is saveRevision with the incidents that belong to the revision.
func (s *watchStateFile) saveAlerts(state alert.State) error {
	if err := s.writeState(watchState{s.Format, s.Filter, s.HalfDone, state}); err != nil {
		return fmt.Errorf("save revision %d in %s: %w", *state.Revision, s.path, err)
	}
	s.Revision = state.Revision
	return nil
}

func (s *watchStateFile) writeState(state watchState) error {
	temporary := s.path + ".new"
	_ = os.Remove(temporary) // left by a crash; if it stays, OpenFile fails
	f, err := os.OpenFile(temporary, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	if err := errors.Join(json.NewEncoder(f).Encode(state), f.Sync(), f.Close()); err != nil {
		return err
	}
	return renameDurably(temporary, s.path)
}

// close releases the lock. The lock file stays, because another watch may have opened it.
func (s *watchStateFile) close() { s.lock.Close() }
