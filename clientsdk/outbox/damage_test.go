package outbox

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/boltpages"
	"github.com/rollcall/rollcall/internal/tools/testenv"
	"go.etcd.io/bbolt"
)

// harmed is an outbox whose file a test damages.
type harmed struct {
	t     testing.TB
	path  string
	sound []byte
	holds []string // bodies of the pending messages, then of those set aside
	puts  bool     // try also stores another message, which takes two fsyncs
}

// newHarmed makes an outbox with this number of messages. One is set aside, and one was
// sent.
func newHarmed(t testing.TB, messages, size int) *harmed {
	t.Helper()
	h := &harmed{t: t, path: filepath.Join(t.TempDir(), "outbox.db")}
	o, err := Open(h.path, Config{MaxTries: 1})
	if err != nil {
		t.Fatal(err)
	}
	for key := uint64(1); key <= uint64(messages); key++ {
		body := fmt.Sprintf("%d %0*d", key, size, key)
		if err := o.Put(t.Context(), "a", clientsdk.Message{Body: body}); err != nil {
			t.Fatal(err)
		}
	}
	h.end(o, 1, errBad)
	h.end(o, 2, nil)
	h.holds = holds(t, o)
	if err := o.Close(); err != nil {
		t.Fatal(err)
	}
	if h.sound, err = os.ReadFile(h.path); err != nil {
		t.Fatal(err)
	}
	return h
}

// end sets a message aside, or notes that it was sent.
func (h *harmed) end(o *Outbox, key uint64, failure error) {
	h.t.Helper()
	r, err := o.readRecord(key)
	if err == nil && failure != nil {
		err = o.noteFailure(key, r, failure)
	} else if err == nil {
		err = o.removeSent([]result{{key, r, nil}})
	}
	if err != nil {
		h.t.Fatal(err)
	}
}

// try opens a damaged file. Open must either refuse it or find all messages. try returns
// whether it was refused.
func (h *harmed) try(what string, file []byte) bool {
	h.t.Helper()
	if err := os.WriteFile(h.path, file, 0o600); err != nil {
		h.t.Fatal(err)
	}
	o, err := Open(h.path, Config{})
	if err != nil {
		if !errors.Is(err, ErrDamaged) {
			h.t.Errorf("%s: %v", what, err)
		}
		return true
	}
	defer o.Close()
	if got := holds(h.t, o); !slices.Equal(got, h.holds) {
		h.t.Errorf("%s: %q are left", what, got)
	}
	if h.puts {
		h.put(what, o)
	}
	return false
}

// put stores another message, and checks that no other message is lost by that.
func (h *harmed) put(what string, o *Outbox) {
	h.t.Helper()
	if err := o.Put(h.t.Context(), "a", clientsdk.Message{Body: "new"}); err != nil {
		h.t.Errorf("%s: %v", what, err)
	}
	if n := o.Counts().Pending + o.Counts().SetAside; len(holds(h.t, o)) != n || n != len(h.holds)+1 {
		h.t.Errorf("%s: %d messages after one more", what, len(holds(h.t, o)))
	}
}

// holds returns the bodies of all messages, the pending ones first.
func holds(t testing.TB, o *Outbox) (bodies []string) {
	t.Helper()
	err := o.db.View(func(tx *bbolt.Tx) error {
		return walkRecords(tx, func(_ []byte, _ uint64, value []byte) error {
			r, err := decodeRecord(value)
			if err == nil {
				bodies = append(bodies, string(r.Payload.Body))
			}
			return err
		})
	})
	if err != nil {
		t.Error(err)
	}
	return bodies
}

// flip calls try for the file with one byte changed.
func (h *harmed) flip(at int, bits byte) bool {
	h.t.Helper()
	file := slices.Clone(h.sound)
	file[at] ^= bits
	unsound := boltpages.Verify(bytes.NewReader(file), int64(len(file)), func(string, []byte, []byte) error { return nil }) != nil
	if unsound && rand.N(30) > 0 { // try only some of them, because writing the file takes long
		return true
	}
	refused := h.try(fmt.Sprintf("byte %d with %08b flipped", at, bits), file)
	if unsound && !refused {
		h.t.Errorf("byte %d with %08b flipped: its pages are not sound, and it was taken", at, bits)
	}
	return refused
}

// used returns which pages of the sound file are in use, according to bbolt.
func (h *harmed) used() map[int]bool {
	h.t.Helper()
	used := map[int]bool{0: true, 1: true}
	db, err := bbolt.Open(h.path, 0o600, &bbolt.Options{ReadOnly: true, PreLoadFreelist: true})
	if err == nil {
		err = errors.Join(db.View(func(tx *bbolt.Tx) error {
			for id := 2; int64(id*db.Info().PageSize) < tx.Size(); id++ {
				page, err := tx.Page(id)
				if err != nil {
					return err
				}
				used[id] = page.Type != "free"
			}
			return nil
		}), db.Close())
	}
	if err != nil {
		h.t.Fatal(err)
	}
	return used
}

// oneAtATime skips a test that has no concurrency and takes long, when the race detector is
// on.
func oneAtATime(t *testing.T) {
	t.Helper()
	if raceDetector {
		t.Skip("nothing in it runs side by side")
	}
}

// TestEveryFlippedByte flips a bit in every byte of a small outbox. The file is either
// refused or still has all messages. The program never ends.
func TestEveryFlippedByte(t *testing.T) {
	oneAtATime(t)
	h := newHarmed(t, 9, 10)
	page, noticed, tried := os.Getpagesize(), 0, 0
	used := h.used()
	for at, b := range h.sound {
		if (!used[at/page] || b == 0 && at%page > 200) && at%37 > 0 {
			continue // most of the file is unused
		}
		tried++
		h.puts = at%page < 32
		if h.flip(at, 1<<rand.N(8)) {
			noticed++
		}
	}
	t.Logf("%d of %d flips were noticed, the others changed nothing", noticed, tried)
	if noticed < 1000 {
		t.Errorf("%d were noticed", noticed)
	}
}

// TestFlippedBytesOfLargeOutboxes does the same with files that have branch pages and
// overflow pages.
func TestFlippedBytesOfLargeOutboxes(t *testing.T) {
	oneAtATime(t)
	for _, size := range []int{300, 6000} {
		h := newHarmed(t, 20, size)
		page, noticed := os.Getpagesize(), 0
		for at := 0; at < len(h.sound); at += page {
			for i, offset := range []int{0, 8, 10, 12, 13, 15, 16, 20, 24, 28, 32, page - 300} {
				if (at/page+i)%testenv.Length(4, 1) == 0 && h.flip(at+offset, 1<<rand.N(8)) {
					noticed++
				}
			}
		}
		if noticed == 0 {
			t.Error("nothing was noticed")
		}
	}
}

// TestALostTransactionIsRefused: bbolt alone would use the state before the newest message.
func TestALostTransactionIsRefused(t *testing.T) {
	h := newHarmed(t, 9, 10)
	for meta := range 2 {
		if !h.flip(meta*os.Getpagesize()+16+48, 1) {
			t.Errorf("meta page %d is damaged", meta)
		}
	}
}

// TestADamagedPageNumberIsRefused changes the number of the page at which the pending messages
// begin, which has no checksum, to that of every other page. Some hold an earlier state, in
// which a message that was sent is still pending.
func TestADamagedPageNumberIsRefused(t *testing.T) {
	h := newHarmed(t, 9, 10)
	db, err := bbolt.Open(h.path, 0o600, &bbolt.Options{ReadOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	var header []byte // of the bucket: the number of its root page, and its sequence
	err = errors.Join(db.View(func(tx *bbolt.Tx) error {
		b := tx.Bucket(bucketPending)
		header = binary.NativeEndian.AppendUint64(nil, uint64(b.Root()))
		header = binary.NativeEndian.AppendUint64(header, b.Sequence())
		return nil
	}), db.Close())
	if err != nil {
		t.Fatal(err)
	}
	root, changed := binary.NativeEndian.Uint64(header), 0
	for at := 0; at < len(h.sound); at++ {
		i := bytes.Index(h.sound[at:], header)
		if i < 0 {
			break
		}
		at += i
		for page := range uint64(len(h.sound) / os.Getpagesize()) {
			if page != root {
				file := slices.Clone(h.sound)
				binary.NativeEndian.PutUint64(file[at:], page)
				h.try(fmt.Sprintf("page %d instead of %d at byte %d", page, root, at), file)
				changed++
			}
		}
	}
	if changed == 0 {
		t.Error("the file has no page number of the bucket")
	}
}

// TestAnOlderVersionMayWriteToTheFile: it does not know the sum of the keys, which must not
// make its changes look like damage. The next change by this version sums them up anew.
func TestAnOlderVersionMayWriteToTheFile(t *testing.T) {
	h := newHarmed(t, 9, 10)
	db, err := bbolt.Open(h.path, 0o600, boltOptions(false))
	if err != nil {
		t.Fatal(err)
	}
	err = errors.Join(db.Update(func(tx *bbolt.Tx) error { return tx.Bucket(bucketPending).Delete(keyOf(3)) }), db.Close())
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		o, err := Open(h.path, Config{})
		if err != nil {
			t.Fatal(err)
		}
		if err := o.Put(t.Context(), "a", clientsdk.Message{Body: "new"}); err != nil {
			t.Error(err)
		}
		if err := o.Close(); err != nil {
			t.Error(err)
		}
	}
	o, err := Open(h.path, Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer o.Close()
	if got, want := len(holds(t, o)), len(h.holds)+1; got != want {
		t.Errorf("%d messages, want %d", got, want)
	}
}

// TestAFreeListIsRefused: a free list could contain pages in use, which the next Put would
// overwrite.
func TestAFreeListIsRefused(t *testing.T) {
	h := newHarmed(t, 9, 10)
	db, err := bbolt.Open(h.path, 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	file, err := os.ReadFile(h.path)
	if err != nil {
		t.Fatal(err)
	}
	if !h.try("with a free list", file) {
		t.Error("it was taken")
	}
}

// FuzzOpen opens an outbox in which four bytes were changed.
func FuzzOpen(f *testing.F) {
	h := newHarmed(f, 40, 300)
	f.Add(uint32(16+8), uint32(1))
	f.Add(uint32(3*4096+12), uint32(0xffffff))
	f.Fuzz(func(t *testing.T, at, bits uint32) {
		file := append([]byte{}, h.sound...)
		at %= uint32(len(file) - 4)
		for i := range uint32(4) {
			file[at+i] ^= byte(bits >> (8 * i))
		}
		own := &harmed{t: t, path: filepath.Join(t.TempDir(), "outbox.db"), holds: h.holds, puts: true}
		own.try(fmt.Sprintf("%08x at %d", bits, at), file)
	})
}
