package outbox

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"go.etcd.io/bbolt"
)

// copyFile copies the file as a crash would leave it now.
func copyFile(t *testing.T, from string) string {
	t.Helper()
	content, err := os.ReadFile(from)
	if err != nil {
		t.Fatal(err)
	}
	to := newPath(t)
	if err := os.WriteFile(to, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return to
}

// drain sends all pending messages.
func drain(t *testing.T, path string, c *cluster) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		o := open(t, path, Config{Sender: c})
		ended := make(chan error, 1)
		go func() { ended <- o.Run(t.Context()) }()
		synctest.Wait()
		if n := o.Counts(); n.Pending != 0 {
			t.Errorf("%+v", n)
		}
		if err := errors.Join(o.Close(), <-ended); !errors.Is(err, ErrClosed) {
			t.Errorf("run ended with %v", err)
		}
	})
}

func TestWhatWasPutSurvivesACrash(t *testing.T) {
	path := newPath(t)
	o := open(t, path, Config{})
	ids := map[string]bool{}
	var crashed []string
	for i := range 20 {
		m := clientsdk.Message{ID: fmt.Sprintf("00000000-0000-4000-8000-%012d", i), From: "me", Body: i, TTL: time.Hour, Strict: true}
		if err := o.Put(t.Context(), fmt.Sprint(i%2), m); err != nil {
			t.Fatal(err)
		}
		crashed = append(crashed, copyFile(t, path))
	}
	for n, file := range crashed {
		c := new(cluster)
		c.say(func(_ string, m clientsdk.Message) error {
			ids[m.ID] = true
			if m.From != "me" || !m.Strict || m.TTL > time.Hour || m.TTL < 50*time.Minute {
				t.Errorf("%+v", m)
			}
			return nil
		})
		drain(t, file, c)
		if len(c.arrived()) != n+1 || c.arrived()[n] != fmt.Sprintf("%d %d", n%2, n) {
			t.Errorf("after %d puts arrived %q", n+1, c.arrived())
		}
	}
	if len(ids) != 20 {
		t.Errorf("%d ids for 20 messages", len(ids))
	}
}

func TestSentBeforeACrashIsSentAgainAsADuplicate(t *testing.T) {
	path := newPath(t)
	o := open(t, path, Config{})
	put(t, o, "a", 1, 2, 3)
	c := new(cluster)
	before := copyFile(t, path) // after a crash, this file does not say that the message was sent
	_ = o.Close()
	drain(t, path, c)
	drain(t, before, c)
	want(t, c.arrived(), "a 1", "a 2", "a 3")
	if c.tried() != 6 {
		t.Errorf("%d tries", c.tried())
	}
	drain(t, before, c)
	if c.tried() != 6 {
		t.Errorf("%d tries: what was noted is sent once more", c.tried())
	}
}

func TestWhatWasSetAsideSurvives(t *testing.T) {
	path := newPath(t)
	var id string
	run := func(f func(o *Outbox)) {
		o := open(t, path, Config{MaxTries: 2})
		f(o)
		if err := o.Close(); err != nil {
			t.Fatal(err)
		}
	}
	run(func(o *Outbox) {
		put(t, o, "a", 1)
		key, _ := o.queues.nextKey(time.Now())
		for range 2 {
			r, err := o.readRecord(key)
			if err != nil {
				t.Fatal(err)
			}
			if err := o.noteFailure(key, r, errBad); err != nil {
				t.Fatal(err)
			}
		}
	})
	run(func(o *Outbox) {
		list, err := o.SetAside()
		if err != nil || len(list) != 1 || list[0].Tries != 2 || o.Counts().SetAside != 1 {
			t.Fatalf("%+v, %v, %+v", list, err, o.Counts())
		}
		id = list[0].Message.ID
		if err := o.Retry(id); err != nil {
			t.Fatal(err)
		}
	})
	run(func(o *Outbox) {
		key, _ := o.queues.nextKey(time.Now())
		r, err := o.readRecord(key)
		if err != nil || r.Payload.ID != id || r.Tries != 0 || o.Counts().Pending != 1 || o.Counts().SetAside != 0 {
			t.Errorf("%+v, %v, %+v", r, err, o.Counts())
		}
	})
}

func TestPutIsBounded(t *testing.T) {
	o := open(t, newPath(t), Config{MaxMessages: 3})
	put(t, o, "a", 1, 2, 3)
	if err := o.Put(t.Context(), "a", clientsdk.Message{}); !errors.Is(err, ErrFull) {
		t.Errorf("a fourth of three: %v", err)
	}
	o = open(t, newPath(t), Config{MaxBytes: 1000})
	n := 0
	for ; n < 1000; n++ {
		if err := o.Put(t.Context(), "a", clientsdk.Message{Body: "xxxxxxxxxxxxxxxxxxxx"}); errors.Is(err, ErrFull) {
			break
		}
	}
	if got := o.Counts(); n < 3 || got.Bytes > 1000 || got.Pending != n {
		t.Errorf("%d messages, %+v", n, got)
	}
}

func TestPutRefuses(t *testing.T) {
	o := open(t, newPath(t), Config{})
	if err := o.Put(t.Context(), "", clientsdk.Message{}); err == nil {
		t.Error("to nobody")
	}
	if err := o.Put(t.Context(), "\xff", clientsdk.Message{}); err == nil {
		t.Error("to a name that is not UTF-8")
	}
	if err := o.Put(t.Context(), "a", clientsdk.Message{Body: 1, Binary: []byte{1}}); !errors.Is(err, wire.CodeInvalidRequest) {
		t.Errorf("a body and bytes: %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := o.Put(ctx, "a", clientsdk.Message{}); !errors.Is(err, context.Canceled) {
		t.Errorf("after its context: %v", err)
	}
	_ = o.Close()
	for name, err := range map[string]error{
		"put": o.Put(t.Context(), "a", clientsdk.Message{}), "retry": o.Retry("x"), "close": o.Close(),
	} {
		if wanted := ErrClosed; name != "close" && !errors.Is(err, wanted) || name == "close" && err != nil {
			t.Errorf("%s after the end: %v", name, err)
		}
	}
	if _, err := o.SetAside(); !errors.Is(err, ErrClosed) {
		t.Errorf("set aside after the end: %v", err)
	}
}

func TestPutFromManySides(t *testing.T) {
	path := newPath(t)
	o := open(t, path, Config{})
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for i := range 20 {
				if err := o.Put(context.Background(), "a", clientsdk.Message{Body: i}); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	_ = o.Close()
	again := open(t, path, Config{})
	if again.Counts().Pending != 160 || again.Counts() != o.Counts() {
		t.Errorf("%+v, then %+v", o.Counts(), again.Counts())
	}
}

func TestOneOutboxAtATime(t *testing.T) {
	path := newPath(t)
	o := open(t, path, Config{})
	if _, err := Open(path, Config{}); !errors.Is(err, ErrInUse) {
		t.Errorf("got %v", err)
	}
	put(t, o, "a", 1)
	_ = o.Close()
	if n := open(t, path, Config{}).Counts(); n.Pending != 1 {
		t.Errorf("%+v", n)
	}
}

// TestRecordsAreReadByWhoHoldsTheFile: another process can change the file after it was
// verified and before it is locked. Open must see these changes.
func TestRecordsAreReadByWhoHoldsTheFile(t *testing.T) {
	path := newPath(t)
	o := open(t, path, Config{})
	put(t, o, "a", 1, 2)
	_ = o.Close()
	visited := 0
	db, err := openFile(path, func([]byte, uint64, []byte) error {
		visited++
		reader, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: time.Millisecond})
		if err == nil {
			_ = reader.Close()
			t.Error("another can lock the file while its records are read")
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := db.Close(); err != nil || visited != 2 {
		t.Errorf("%d records of 2 read, %v", visited, err)
	}
}

func TestOpenersCountWhatOthersPut(t *testing.T) {
	path := newPath(t)
	var wg sync.WaitGroup
	var puts atomic.Int64 // changed by the process that has the file open
	for range 3 {
		wg.Go(func() {
			for range 20 {
				o, err := Open(path, Config{})
				if errors.Is(err, ErrInUse) {
					continue
				}
				if err != nil {
					t.Error(err)
					return
				}
				if n := int64(o.Counts().Pending); n != puts.Load() {
					t.Errorf("holds the file alone, and counts %d of %d", n, puts.Load())
				}
				if err := o.Put(context.Background(), "a", clientsdk.Message{Body: 1}); err != nil {
					t.Error(err)
				}
				puts.Add(1)
				_ = o.Close()
			}
		})
	}
	wg.Wait()
}

func TestManyMakeOneFile(t *testing.T) {
	path := newPath(t)
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			if err := createFile(path); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	open(t, path, Config{})
	if names, _ := filepath.Glob(path + "*"); len(names) != 1 {
		t.Errorf("left behind: %v", names)
	}
}

func TestForeignAndDamagedFilesAreRefused(t *testing.T) {
	whole := newPath(t)
	o := open(t, whole, Config{})
	for range 50 {
		put(t, o, "a", string(make([]byte, 200)))
	}
	_ = o.Close()
	content, err := os.ReadFile(whole)
	if err != nil {
		t.Fatal(err)
	}
	files := map[string][]byte{
		"empty": {}, "text": []byte("hello"), "zeros": make([]byte, 1<<16),
		"three pages": content[:3*os.Getpagesize()], "two pages": content[:2*os.Getpagesize()],
	}
	for name, damaged := range files {
		path := newPath(t)
		if err := os.WriteFile(path, damaged, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Open(path, Config{}); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: %v", name, err)
		}
		if after, _ := os.ReadFile(path); string(after) != string(damaged) {
			t.Errorf("%s: the file was changed", name)
		}
	}
	if _, err := Open(t.TempDir(), Config{}); err == nil || errors.Is(err, ErrDamaged) {
		t.Errorf("a directory: %v", err)
	}
	if _, err := Open(filepath.Join(t.TempDir(), "no", "outbox.db"), Config{}); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("no directory: %v", err)
	}
}

func TestAnotherProgramsDatabaseIsRefused(t *testing.T) {
	path := newPath(t)
	db, err := bbolt.Open(path, 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	_ = db.Close()
	if _, err := Open(path, Config{}); !errors.Is(err, ErrDamaged) {
		t.Errorf("no bucket: %v", err)
	}
	for name, change := range map[string]func(tx *bbolt.Tx) error{
		"format": func(tx *bbolt.Tx) error { return tx.Bucket(bucketMeta).Put(keyFormat, []byte("rollcall outbox 2")) },
		"bucket": func(tx *bbolt.Tx) error { return tx.DeleteBucket(bucketAside) },
		"key":    func(tx *bbolt.Tx) error { return tx.Bucket(bucketPending).Put([]byte("x"), nil) },
		"record": func(tx *bbolt.Tx) error { return tx.Bucket(bucketPending).Put(keyOf(1), []byte("xxxx{}")) },
	} {
		path := newPath(t)
		if err := writeEmptyFile(path); err != nil {
			t.Fatal(err)
		}
		db, err := bbolt.Open(path, 0o600, boltOptions(false))
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(db.Update(change), db.Close()); err != nil {
			t.Fatal(err)
		}
		if _, err := Open(path, Config{}); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// FuzzRecord decodes records whose checksum is right.
func FuzzRecord(f *testing.F) {
	f.Add([]byte(`{"to":"a","payload":{"id":"x","body_b64":"AA=="},"time_ms":1,"tries":2,"error":"e"}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		sealed := append(binary.BigEndian.AppendUint32(nil, crc32.Checksum(text, castagnoli)), text...)
		r, err := decodeRecord(sealed)
		if err != nil {
			return
		}
		_ = r.entry()
		b, err := r.encodeRecord()
		if err != nil {
			t.Fatal(err)
		}
		if again, err := decodeRecord(b); err != nil || !reflect.DeepEqual(again.entry(), r.entry()) {
			t.Errorf("%s becomes %+v (%v)", text, again, err)
		}
	})
}
