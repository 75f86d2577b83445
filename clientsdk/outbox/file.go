package outbox

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/boltpages"
	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"
)

// Entry is a message in the outbox, pending or set aside.
type Entry struct {
	To       string
	Message  clientsdk.Message // Body is a json.RawMessage
	QueuedAt time.Time
	Tries    int    // failed tries that count towards Config.MaxTries
	Err      string // error of the last of these tries, or why the message expired
}

// record is an entry of the file. It is stored as JSON behind a checksum, because bbolt has
// no checksums of its own.
type record struct {
	To       string          `json:"to"`
	Payload  wire.NewMessage `json:"payload"`
	QueuedMS int64           `json:"time_ms"`             // Unix time of Put or Retry
	Boot     string          `json:"boot,omitempty"`      // clock.boot at that time
	UptimeMS int64           `json:"uptime_ms,omitempty"` // clock.uptime at that time
	Tries    int             `json:"tries"`
	Err      string          `json:"error,omitempty"`
}

const (
	sumSize = 4
	// maxError is the limit, in bytes, of the error text that a record keeps.
	maxError = 512
)

var (
	castagnoli  = crc32.MakeTable(crc32.Castagnoli)
	errChecksum = errors.New("wrong checksum")
)

func (r *record) encodeRecord() ([]byte, error) {
	text, err := json.Marshal(r)
	if err != nil {
		return nil, fmt.Errorf("encode record: %w", err)
	}
	b := binary.BigEndian.AppendUint32(make([]byte, 0, sumSize+len(text)), crc32.Checksum(text, castagnoli))
	return append(b, text...), nil
}

func decodeRecord(b []byte) (*record, error) {
	if len(b) < sumSize || binary.BigEndian.Uint32(b) != crc32.Checksum(b[sumSize:], castagnoli) {
		return nil, errChecksum
	}
	r := new(record)
	if err := json.Unmarshal(b[sumSize:], r); err != nil {
		return nil, err
	}
	return r, nil
}

// entry returns the record in the form that users of the package get.
func (r *record) entry() Entry {
	p := &r.Payload
	m := clientsdk.Message{ID: p.ID, From: p.From, TTL: time.Duration(p.TTLMS) * time.Millisecond, Strict: p.Strict}
	if p.BodyB64 == nil {
		m.Body = p.Body
	} else {
		m.Binary, _ = base64.StdEncoding.DecodeString(*p.BodyB64) // Put has encoded it, so it cannot fail
	}
	return Entry{To: r.To, Message: m, QueuedAt: time.UnixMilli(r.QueuedMS), Tries: r.Tries, Err: r.Err}
}

// keyOf returns the key of a record in the file. Keys are numbered in the order in which
// the records were added.
func keyOf(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

// clock measures how long a message has waited, even if the machine slept, the wall clock
// was set, or the program was restarted in the meantime.
type clock struct {
	boot   string               // identifies the start of the machine, or of this program if exact is false; uptime counts from there
	uptime func() time.Duration // time since that start; if exact is true, it includes the time in which the machine slept
	exact  bool
}

// newClock returns a clock that reads the uptime of the machine, which Linux provides. On
// other systems, the clock uses the time since the start of this program, together with the
// wall clock.
func newClock() clock {
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if _, ok := linuxUptime(); err == nil && ok {
		return clock{boot: strings.TrimSpace(string(id)), exact: true, uptime: func() time.Duration {
			up, _ := linuxUptime()
			return up
		}}
	}
	start := time.Now()
	return clock{boot: rand.Text(), uptime: func() time.Duration { return time.Since(start) }}
}

func linuxUptime() (up time.Duration, ok bool) {
	text, err := os.ReadFile("/proc/uptime")
	if err != nil {
		return 0, false
	}
	first, _, _ := strings.Cut(string(text), " ")
	seconds, err := strconv.ParseFloat(first, 64)
	return time.Duration(seconds * float64(time.Second)), err == nil
}

// stampRecord sets the times of a record to now.
func (c *clock) stampRecord(r *record) {
	r.QueuedMS, r.Boot, r.UptimeMS = time.Now().UnixMilli(), c.boot, c.uptime().Milliseconds()
}

// ageOf returns how long ago a record was added. After a restart, only the wall clock can
// tell. It may have been set back, so the record is taken to be at least as old as the
// restart.
func (c *clock) ageOf(r *record) time.Duration {
	wall := max(0, time.Since(time.UnixMilli(r.QueuedMS)))
	up := c.uptime()
	waited := up - time.Duration(r.UptimeMS)*time.Millisecond
	switch {
	case r.Boot == "": // written by a version that did not store the uptime
		return wall
	case r.Boot != c.boot:
		return max(wall, up)
	case c.exact && waited >= 0:
		return waited
	}
	return max(wall, waited)
}

// timeLeft returns how much of its TTL a message has left. A message without a TTL does not
// expire in the outbox; its default TTL begins when it arrives in the mailbox.
func (c *clock) timeLeft(r *record) (left time.Duration, expires bool) {
	if r.Payload.TTLMS <= 0 {
		return 0, false
	}
	return time.Duration(r.Payload.TTLMS)*time.Millisecond - c.ageOf(r), true
}

var (
	bucketMeta    = []byte("outbox")
	bucketPending = []byte("pending_msgs")
	bucketAside   = []byte("set_aside")
	keyFormat     = []byte("format")
	format        = []byte("rollcall outbox 1")
)

// lockTimeout is how long Open waits for another process to close the file.
const lockTimeout = time.Second

func boltOptions(readOnly bool) *bbolt.Options {
	return &bbolt.Options{
		Timeout: lockTimeout, ReadOnly: readOnly, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType,
	}
}

// openFile opens the file of an outbox, and creates it if there is none.
//
// It first reads the whole file through a read-only database, so that damage is found now
// and not while messages are sent. bbolt alone is not enough: when it opens a file for
// writing, it reads all pages on a goroutine of its own, where a damaged page ends the
// program.
//
// Then openFile locks the file and calls visit for every record. It reads the records
// again, because another process may have changed the file between the check and the lock.
func openFile(path string, visit visitor) (*bbolt.DB, error) {
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		err = createFile(path)
	case err == nil && !info.Mode().IsRegular():
		err = errors.New("not a regular file")
	case err == nil && info.Size() == 0: // bbolt would make a new database of it
		err = fmt.Errorf("%w: it is empty", ErrDamaged)
	}
	if err != nil {
		return nil, err
	}
	if err := verifyFile(path); err != nil {
		return nil, err
	}
	db, err := openVerified(path, visit)
	if err != nil {
		return nil, err
	}
	// A killed process may have left its last transaction, or the file's name, in the page cache only.
	_ = syncDir(filepath.Dir(path)) // an existing file may be in a directory that cannot be read
	if err := db.Sync(); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return db, nil
}

// openVerified opens a file that was verified, locks it, and calls visit for every record.
// Another process may have changed the file since it was verified, but only under the same
// lock, so the file is still sound.
func openVerified(path string, visit visitor) (db *bbolt.DB, err error) {
	err = guardPanics(func() (err error) {
		db, err = bbolt.Open(path, 0o600, boltOptions(false))
		return namedError(err)
	})
	if err != nil {
		return nil, err
	}
	if err = guardPanics(func() error { return db.View(func(tx *bbolt.Tx) error { return walkRecords(tx, visit) }) }); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return db, nil
}

// createFile creates an empty outbox under a temporary name and then links it to path. So
// the file at path is always complete, and never replaces one that another process has
// created.
func createFile(path string) error {
	dir, name := filepath.Split(path)
	f, err := os.CreateTemp(filepath.Clean(dir+"."), name+".new-*")
	if err != nil {
		return err
	}
	made := f.Name()
	defer os.Remove(made) //nolint:errcheck // a temporary file that stays does no harm
	if err := f.Close(); err != nil {
		return err
	}
	if err := writeEmptyFile(made); err != nil {
		return err
	}
	if err := os.Link(made, path); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return syncDir(filepath.Dir(path))
}

func writeEmptyFile(path string) error {
	db, err := bbolt.Open(path, 0o600, boltOptions(false))
	if err != nil {
		return err
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		for _, name := range [][]byte{bucketMeta, bucketPending, bucketAside} {
			if _, err := tx.CreateBucket(name); err != nil {
				return err
			}
		}
		return tx.Bucket(bucketMeta).Put(keyFormat, format)
	})
	return errors.Join(err, db.Close())
}

// syncDir writes a directory to disk, so that the names of new files survive a crash. It
// does nothing on systems that cannot do that.
func syncDir(path string) error {
	d, err := os.Open(path)
	if err != nil {
		return err
	}
	defer d.Close()
	if err := d.Sync(); err != nil && !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	return nil
}

// verifyFile opens the file for reading only, and checks all pages and then all records.
// Other processes may read the file at the same time, and change it afterwards.
func verifyFile(path string) error {
	var file *os.File // db closes it
	o := boltOptions(true)
	o.OpenFile = func(name string, flag int, mode os.FileMode) (_ *os.File, err error) {
		file, err = os.OpenFile(name, flag, mode)
		return file, err
	}
	return guardPanics(func() error {
		db, err := bbolt.Open(path, 0o600, o)
		if err != nil {
			return namedError(err)
		}
		if err = verifyPages(file); err == nil {
			err = db.View(func(tx *bbolt.Tx) error { return walkRecords(tx, ignoreRecord) })
		}
		return errors.Join(err, db.Close())
	})
}

func verifyPages(f *os.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if err := boltpages.Verify(f, info.Size(), func(string, []byte, []byte) error { return nil }); err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return nil
}

// guardPanics calls f. If bbolt panics because the file is damaged, or the mapped file
// cannot be read, guardPanics returns that as ErrDamaged.
func guardPanics(f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: %v", ErrDamaged, p)
		}
	}()
	return f()
}

// namedError translates an error of bbolt. A timeout of the lock becomes ErrInUse. An error
// of the operating system stays as it is. Any other error means that the file is damaged.
func namedError(err error) error {
	_, errno := errors.AsType[syscall.Errno](err)
	switch {
	case err == nil || errno:
		return err
	case errors.Is(err, berrors.ErrTimeout):
		return ErrInUse
	}
	return fmt.Errorf("%w: %w", ErrDamaged, err)
}

// visitor is called for each record of a file. value is valid only during the call.
type visitor func(bucket []byte, key uint64, value []byte) error

// ignoreRecord is the visitor for a walk that only checks the records.
func ignoreRecord([]byte, uint64, []byte) error { return nil }

// walkRecords checks that a file is an outbox, and calls visit for every record.
func walkRecords(tx *bbolt.Tx, visit visitor) error {
	meta := tx.Bucket(bucketMeta)
	if meta == nil {
		return fmt.Errorf("%w: it is the database of another program", ErrDamaged)
	}
	if found := meta.Get(keyFormat); !bytes.Equal(found, format) {
		return fmt.Errorf("%w: its format is %.40q, not %q", ErrDamaged, found, format)
	}
	var last uint64
	for _, name := range [][]byte{bucketPending, bucketAside} {
		bucket := tx.Bucket(name)
		if bucket == nil {
			return fmt.Errorf("%w: bucket %s is missing", ErrDamaged, name)
		}
		newest, err := walkBucket(bucket, name, visit)
		if err != nil {
			return err
		}
		last = max(last, newest)
	}
	if given := tx.Bucket(bucketPending).Sequence(); given < last {
		return fmt.Errorf("%w: it has a record %d, but the last key that was assigned is %d", ErrDamaged, last, given)
	}
	return checkSum(tx)
}

// walkBucket calls visit for every record of a bucket, and returns the key of the last one.
func walkBucket(bucket *bbolt.Bucket, name []byte, visit visitor) (last uint64, err error) {
	c := bucket.Cursor()
	for key, value := c.First(); key != nil; key, value = c.Next() {
		if len(key) != 8 || binary.BigEndian.Uint64(key) <= last {
			return 0, fmt.Errorf("%w: bucket %s has the key %x after %d", ErrDamaged, name, key, last)
		}
		last = binary.BigEndian.Uint64(key)
		if err := visit(name, last, value); err != nil {
			return 0, fmt.Errorf("%w: record %d of %s: %w", ErrDamaged, last, name, err)
		}
	}
	return last, nil
}
