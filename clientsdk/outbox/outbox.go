package outbox

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/internal/sdk/call"
	"github.com/rollcall/rollcall/internal/sdk/callback"
	"github.com/rollcall/rollcall/internal/sdk/defaultlog"
	"go.etcd.io/bbolt"
)

var (
	// ErrFull is returned by Put if the message would exceed Config.MaxMessages or
	// Config.MaxBytes.
	ErrFull = errors.New("the outbox is full")
	// ErrInUse is returned by Open if the file is open in another process or in another
	// Outbox of this process.
	ErrInUse = errors.New("the outbox is in use")
	// ErrDamaged is returned if the file is not an outbox or is damaged. The file is left
	// as it was found.
	ErrDamaged = errors.New("the file is not an outbox, or is damaged")
	// ErrClosed is returned by the methods of an outbox that was closed.
	ErrClosed = errors.New("the outbox is closed")
	// ErrRunning is returned by Run while another Run of the same outbox is active.
	ErrRunning = errors.New("the outbox is already running")
	// ErrNotFound is returned by Retry and Discard if no message with this ID was set
	// aside.
	ErrNotFound = errors.New("no message with this ID was set aside")

	// errNotOpened is returned by the methods of an Outbox that Open did not make.
	errNotOpened = errors.New("this outbox is not open: call outbox.Open")
)

// Sender sends a message. *clientsdk.Client implements it.
type Sender interface {
	Send(ctx context.Context, to string, m clientsdk.Message) (*wire.Sent, error)
}

// Config says how an outbox sends its messages, and how many it may hold.
type Config struct {
	// Sender sends the messages. Only Run needs it. If it panics or calls runtime.Goexit, that
	// is logged and counts as a failed try.
	Sender Sender

	MaxMessages int   // limit of pending messages and those set aside together (default 10,000); each takes 8 bytes of memory
	MaxBytes    int64 // limit of the size of all their records (default 64 MiB); the file takes up to twice as much

	// MaxTries is how often the cluster may refuse a message before it is set aside
	// (default 5). Only refusals of the message itself count. An unreachable cluster, a
	// full mailbox, and a refused token, Host or namespace do not.
	MaxTries int
	// CountAll counts every failed try. Then a message is also set aside when the cluster
	// was unreachable for too long, which is MaxTries pauses of up to MaxPause.
	CountAll bool

	// Parallel is the number of mailboxes to which Run sends at the same time. Each mailbox
	// gets its messages one after the other. The default is 16 if Sender is a
	// *clientsdk.Client, and 1 for any other Sender, because it may not be safe for
	// concurrent use.
	Parallel int

	Pause    time.Duration // pause after the first failure (default 500 ms); it doubles with each further failure, and half of it is random
	MaxPause time.Duration // longest pause (default 30 s)

	// OnSetAside is called for each message that is set aside because it was refused or has
	// expired. Run waits for it. If it panics or calls runtime.Goexit, as t.Fatal does, that
	// ends only this call and is logged. It is not called if the process dies at that moment,
	// but SetAside lists the message all the same. nil: not called.
	OnSetAside func(Entry)

	// Logger gets a line for each message that is set aside, for each panic, and one when
	// messages have to wait because sending fails. The default is as for clientsdk.Config.Logger.
	Logger *slog.Logger
}

func (c Config) withDefaults() Config {
	orDefault(&c.MaxMessages, 10_000)
	orDefault(&c.MaxBytes, 64<<20)
	orDefault(&c.MaxTries, 5)
	if _, ok := c.Sender.(*clientsdk.Client); ok {
		orDefault(&c.Parallel, 16)
	}
	orDefault(&c.Parallel, 1)
	orDefault(&c.Pause, 500*time.Millisecond)
	orDefault(&c.MaxPause, 30*time.Second)
	c.Logger = cmp.Or(c.Logger, defaultlog.New())
	return c
}

func orDefault[T int | int64 | time.Duration](field *T, value T) {
	if *field <= 0 {
		*field = value
	}
}

// Outbox is an open file of messages. [Open] makes one. It is safe for concurrent use.
type Outbox struct {
	config Config
	base   context.Context // ends with Close, and then ends Run
	stop   context.CancelCauseFunc
	wake   chan struct{} // of capacity 1: a message was added
	clock  clock

	mu      sync.Mutex // guards the fields below; held during writes, so that queues and counts agree with the file
	db      *bbolt.DB
	queues  mailboxQueues
	counts  Counts
	running chan struct{} // closed when the active Run has ended; nil if none is active
	closed  bool
}

// Counts says how much an outbox holds.
type Counts struct {
	Pending  int
	SetAside int
	Bytes    int64 // size of all records, pending and set aside
}

// Open opens the outbox in the file at path. If there is no such file, Open creates it; the
// directory must exist. If another process has the file open, Open waits for one second and
// then returns ErrInUse. Call Close when the outbox is no longer needed.
func Open(path string, config Config) (*Outbox, error) {
	o := &Outbox{
		config: config.withDefaults(), wake: make(chan struct{}, 1), clock: newClock(),
		queues: mailboxQueues{byTo: map[string]*mailboxQueue{}},
	}
	db, err := openFile(path, o.loadRecord)
	if err != nil {
		return nil, fmt.Errorf("open outbox %s: %w", path, err)
	}
	o.db = db
	o.base, o.stop = context.WithCancelCause(context.Background())
	return o, nil
}

// wasOpened reports whether Open made the outbox.
func (o *Outbox) wasOpened() bool { return o != nil && o.db != nil }

// loadRecord counts a record of the file, and adds it to the queue of its mailbox if it is
// pending.
func (o *Outbox) loadRecord(bucket []byte, key uint64, value []byte) error {
	r, err := decodeRecord(value)
	if err != nil {
		return err
	}
	o.counts.Bytes += int64(len(value))
	if string(bucket) == string(bucketAside) {
		o.counts.SetAside++
		return nil
	}
	o.counts.Pending++
	o.queues.add(r.To, key)
	return nil
}

// Put stores a message for the mailbox to, and returns when the message is on disk. A
// message without an ID gets a new UUID, under which all its tries are sent. Put returns
// ErrFull, ErrClosed, the error of a message that cannot be encoded, or an error of the
// disk.
func (o *Outbox) Put(ctx context.Context, to string, m clientsdk.Message) error {
	if !o.wasOpened() {
		return errNotOpened
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if to == "" {
		return errors.New("put into outbox: the name of the mailbox is empty")
	}
	if !utf8.ValidString(to) { // the record's JSON would hold another name than its queue
		return fmt.Errorf("put into outbox: the name of the mailbox %q is not UTF-8", to)
	}
	payload, err := call.Message(m).Wire()
	if err != nil {
		return fmt.Errorf("put into outbox: %w", err)
	}
	r := record{To: to, Payload: payload}
	o.clock.stampRecord(&r)
	value, err := r.encodeRecord()
	if err != nil {
		return fmt.Errorf("put into outbox: %w", err)
	}
	return o.putRecord(to, value)
}

func (o *Outbox) putRecord(to string, value []byte) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch size := int64(len(value)); {
	case o.closed:
		return ErrClosed
	case o.counts.Pending+o.counts.SetAside >= o.config.MaxMessages, o.counts.Bytes+size > o.config.MaxBytes:
		return fmt.Errorf("%w: it holds %d pending messages and %d that were set aside, %d bytes in all",
			ErrFull, o.counts.Pending, o.counts.SetAside, o.counts.Bytes)
	}
	var key uint64
	err := o.db.Update(func(tx *bbolt.Tx) (err error) {
		key, err = appendTo(tx, value)
		return err
	})
	if err != nil {
		return fmt.Errorf("put into outbox: %w", err)
	}
	o.counts.Pending++
	o.counts.Bytes += int64(len(value))
	o.queues.add(to, key)
	notify.Wake(o.wake)
	return nil
}

// appendTo stores a record behind all pending records, and returns its key.
func appendTo(tx *bbolt.Tx, value []byte) (uint64, error) {
	pending := tx.Bucket(bucketPending)
	key, err := pending.NextSequence()
	if err != nil {
		return 0, err
	}
	return key, addRecord(tx, bucketPending, key, value)
}

// Counts returns how many messages the outbox holds and how large they are.
func (o *Outbox) Counts() Counts {
	if !o.wasOpened() {
		return Counts{}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.counts
}

// Close ends Run, waits until it has returned, and closes the file. OnSetAside must not
// call it, because Run waits for OnSetAside. A second call does nothing.
func (o *Outbox) Close() error {
	if !o.wasOpened() {
		return errNotOpened
	}
	o.mu.Lock()
	running := o.running
	again := o.closed
	o.closed = true
	o.mu.Unlock()
	o.stop(ErrClosed)
	if running != nil {
		<-running
	}
	if again {
		return nil
	}
	return o.db.Close()
}

// countTry counts a failed try of a message. After Config.MaxTries of them it sets the
// message aside.
func (o *Outbox) countTry(key uint64, r *record, cause error) error {
	r.Tries++
	r.Err = cause.Error()
	return o.storeFailure(key, r, r.Tries >= o.config.MaxTries)
}

// expireRecord sets aside a message whose TTL has run out in the outbox. cause is the error
// of the try that has just failed, or nil if there was none.
func (o *Outbox) expireRecord(key uint64, r *record, cause error) error {
	r.Err = fmt.Sprintf("the message expired in the outbox: it waited %s, its TTL is %s", o.clock.ageOf(r).Round(time.Millisecond),
		time.Duration(r.Payload.TTLMS)*time.Millisecond)
	if cause != nil {
		r.Err += "; the last try failed, but may have arrived: " + cause.Error()
	}
	return o.storeFailure(key, r, true)
}

// storeFailure stores a pending record with its new error, and sets it aside if asked to.
func (o *Outbox) storeFailure(key uint64, r *record, aside bool) error {
	r.Err = strings.ToValidUTF8(r.Err[:min(len(r.Err), maxError)], "")
	value, err := r.encodeRecord()
	if err != nil {
		return err
	}
	if err = o.rewriteRecord(key, r, value, aside); err == nil && aside {
		o.reportSetAside(r)
	}
	return err
}

// rewriteRecord replaces a pending record with value. If aside is true, it moves the record
// to those set aside.
func (o *Outbox) rewriteRecord(key uint64, r *record, value []byte, aside bool) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	into := bucketPending
	if aside {
		into = bucketAside
	}
	size, err := o.removeRecord(key, func(tx *bbolt.Tx) error { return addRecord(tx, into, key, value) })
	if err != nil {
		return err
	}
	o.counts.Bytes += int64(len(value)) - size
	if aside {
		o.counts.Pending--
		o.counts.SetAside++
		o.queues.remove(r.To, key)
	}
	return nil
}

// reportSetAside logs that a message was set aside, and calls OnSetAside.
func (o *Outbox) reportSetAside(r *record) {
	o.config.Logger.Warn("a message was set aside",
		"to", r.To, "message", r.Payload.ID, "tries", r.Tries, "error", r.Err)
	if o.config.OnSetAside == nil {
		return
	}
	_ = callback.Run(o.config.Logger, "OnSetAside", func() error { o.config.OnSetAside(r.entry()); return nil })
}

// SetAside lists the messages that were set aside, the oldest first.
func (o *Outbox) SetAside() (list []Entry, err error) {
	if !o.wasOpened() {
		return nil, errNotOpened
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed {
		return nil, ErrClosed
	}
	err = o.db.View(func(tx *bbolt.Tx) error {
		_, err := walkBucket(tx.Bucket(bucketAside), bucketAside, func(_ []byte, _ uint64, value []byte) error {
			r, err := decodeRecord(value)
			if err == nil {
				list = append(list, r.entry())
			}
			return err
		})
		return err
	})
	return list, err
}

// Retry puts a message that was set aside back into the outbox, behind all pending
// messages. Its tries are counted from 0 again, and its TTL starts again.
func (o *Outbox) Retry(id string) error {
	return o.releaseSetAside(id, func(tx *bbolt.Tx, r *record) (uint64, []byte, error) {
		r.Tries, r.Err = 0, ""
		o.clock.stampRecord(r)
		value, err := r.encodeRecord()
		if err != nil {
			return 0, nil, err
		}
		key, err := appendTo(tx, value)
		return key, value, err
	})
}

// Discard deletes a message that was set aside.
func (o *Outbox) Discard(id string) error {
	return o.releaseSetAside(id, func(*bbolt.Tx, *record) (uint64, []byte, error) { return 0, nil, nil })
}

// releaseSetAside removes a message from those set aside. f may store it as a pending
// message again; then it returns the new key and record.
func (o *Outbox) releaseSetAside(id string, f func(*bbolt.Tx, *record) (key uint64, value []byte, err error)) error {
	if !o.wasOpened() {
		return errNotOpened
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed {
		return ErrClosed
	}
	var key uint64
	var grown int
	var r *record
	err := o.db.Update(func(tx *bbolt.Tx) error {
		from, size, found, err := findSetAside(tx, id)
		if err != nil {
			return err
		}
		if _, err := deleteRecord(tx, bucketAside, from); err != nil {
			return err
		}
		var value []byte
		r = found
		key, value, err = f(tx, r)
		grown = len(value) - size
		return err
	})
	if err != nil {
		return fmt.Errorf("message %s: %w", id, err)
	}
	o.counts.SetAside--
	o.counts.Bytes += int64(grown)
	if key != 0 {
		o.counts.Pending++
		o.queues.add(r.To, key)
		notify.Wake(o.wake)
	}
	return nil
}

// findSetAside finds the message with this ID among those set aside.
func findSetAside(tx *bbolt.Tx, id string) (key uint64, size int, r *record, err error) {
	c := tx.Bucket(bucketAside).Cursor()
	for k, v := c.First(); k != nil; k, v = c.Next() {
		if r, err = decodeRecord(v); err != nil {
			return 0, 0, nil, err
		}
		if r.Payload.ID == id {
			return binary.BigEndian.Uint64(k), len(v), r, nil
		}
	}
	return 0, 0, nil, ErrNotFound
}
