package state

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/disk"
	"github.com/rollcall/rollcall/internal/lib/sorting"
)

// The data directory has a file for the definition of each record, one for the states of all checks, and the roster.
const (
	format     = 1
	recordsDir = "records"
	statesName = "checks.json"
	damagedEnd = ".damaged"
)

// recordFile is the content of a file in recordsDir.
type recordFile struct {
	Format int
	// Serial grows with each write. If a crash leaves a moved check in two files, the later one has it.
	Serial uint64
	Record json.RawMessage // the result of encodeDefinition
}

// statesFile is the content of statesName.
type statesFile struct {
	Format int
	Saved  time.Time
	Checks map[string]checkState // by id
}

type checkState struct {
	Status  string
	Output  string        `json:",omitempty"`
	Expired bool          `json:",omitempty"`
	Left    time.Duration `json:",omitempty"` // of the TTL, when the file was saved

	Failure     string    `json:",omitempty"` // as in monitor
	Certificate time.Time `json:",omitzero"`  // likewise
}

// directory is a locked data directory.
type directory struct {
	path   string
	lock   io.Closer
	log    *slog.Logger
	serial uint64
	// names has the file of each key. The names are random, because keys change with the name of
	// the node, and may be too long for a file system or differ only by case.
	names map[string]string
}

func openDirectory(path string, log *slog.Logger) (*directory, error) {
	if err := os.MkdirAll(filepath.Join(path, recordsDir), 0o700); err != nil {
		return nil, fmt.Errorf("create the data directory, or choose another --data-dir: %w", disk.ExplainReadOnly(err))
	}
	disk.SyncParents(path)
	lock, err := disk.Lock(path)
	if errors.Is(err, disk.ErrLocked) {
		return nil, fmt.Errorf("another process uses the data directory %s: stop it, or choose another --data-dir", path)
	}
	if err == nil {
		// A killed agent may have left the name of a record in the page cache only.
		if err = errors.Join(disk.SyncDirectory(filepath.Join(path, recordsDir)), disk.SyncDirectory(path)); err != nil {
			lock.Close()
		}
	}
	if err != nil {
		return nil, fmt.Errorf("open the data directory: %w", err)
	}
	return &directory{path: path, lock: lock, log: log, names: make(map[string]string)}, nil
}

// writeRecord replaces the file of a key durably. A definition of nil removes it.
func (d *directory) writeRecord(key string, definition []byte) error {
	name := cmp.Or(d.names[key], rand.Text()+".json")
	path := filepath.Join(d.path, recordsDir, name)
	if definition == nil {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		delete(d.names, key)
		return disk.SyncDirectory(filepath.Dir(path))
	}
	d.names[key] = name
	d.serial++
	return disk.WriteFile(path, func(f *os.File) error {
		_, err := f.Write(encode(recordFile{format, d.serial, definition}))
		return err
	}, nil)
}

// storedRecord is a record that was read from a file.
type storedRecord struct {
	name       string
	serial     uint64
	definition []byte
	record     *catalog.Record
}

// readRecords returns the records in the order in which they were written.
func (d *directory) readRecords() (records []storedRecord, err error) {
	entries, err := os.ReadDir(filepath.Join(d.path, recordsDir))
	if err != nil {
		return nil, err
	}
	for _, entry := range entries {
		name := entry.Name()
		path := filepath.Join(d.path, recordsDir, name)
		if _, ok := disk.Unfinished(name); ok {
			_ = os.Remove(path) // it does no harm if it stays
		}
		if !strings.HasSuffix(name, ".json") {
			continue
		}
		data, err := os.ReadFile(path)
		if err != nil {
			return nil, fmt.Errorf("read a registration: %w", err)
		}
		var f recordFile
		var r catalog.Record
		if err = json.Unmarshal(data, &f); f.Format > format {
			return nil, fmt.Errorf("%s was written by a newer version of rollcall: run that version, or choose another --data-dir", path)
		}
		err = cmp.Or(err, json.Unmarshal(f.Record, &r))
		if err == nil && (f.Format != format || (r.Service == nil) == (r.Node == nil)) {
			err = errors.New("it has no service or node")
		}
		if err == nil {
			records, d.serial = append(records, storedRecord{name, f.Serial, f.Record, &r}), max(d.serial, f.Serial)
		} else if err := d.setAside(name, err); err != nil {
			return nil, err
		}
	}
	sorting.Func(records, func(a, b storedRecord) int { return cmp.Compare(a.serial, b.serial) })
	return records, nil
}

// setAside renames a file in recordsDir that cannot be used, so that the other services come back.
func (d *directory) setAside(name string, cause error) error {
	path := filepath.Join(d.path, recordsDir, name)
	if err := os.Rename(path, path+damagedEnd); err != nil {
		return fmt.Errorf("%s is damaged (%w): remove it: %w", path, cause, err)
	}
	d.log.Error("set a damaged registration aside; register its service again", "file", path+damagedEnd, "error", cause)
	return nil
}

// writeStates replaces the states without a sync: if they are lost, TTL checks are critical until
// their next pass. For that reason it removes the old states if it fails.
func (d *directory) writeStates(states map[string]checkState) error {
	path := filepath.Join(d.path, statesName)
	err := os.WriteFile(path+".new", encode(statesFile{format, time.Now().UTC(), states}), 0o600)
	if err == nil {
		err = os.Rename(path+".new", path)
	}
	if err != nil {
		_ = os.Remove(path) // the first error says more
	}
	return err
}

// readStates returns the saved states and their age. It returns none if it cannot tell their age.
func (d *directory) readStates() (map[string]checkState, time.Duration) {
	var f statesFile
	path := filepath.Join(d.path, statesName)
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, 0
	}
	err = cmp.Or(err, json.Unmarshal(data, &f))
	age := time.Since(f.Saved)
	switch {
	case err != nil:
	case f.Format != format:
		err = fmt.Errorf("unknown format %d", f.Format)
	case age < -time.Second:
		err = errors.New("the clock was set back")
	default:
		return f.Checks, max(age, 0)
	}
	d.log.Warn("cannot use the saved states; TTL checks are critical until their next pass", "file", path, "error", err)
	return nil, 0
}
