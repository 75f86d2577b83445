package session

import (
	"bytes"
	"errors"
	"testing"

	"github.com/rollcall/rollcall/api/internal/backend/backendtest"
)

// A refused watch is the only one that the writer looks at, and the only one that ends.
func TestWriterQueuesOnlyWatchesWithSomethingToPush(t *testing.T) {
	c := newSession(newServer(t, backendtest.New(0)), jsonFrames)
	defer c.releaseAll()
	w := &writer{session: c}
	for _, frame := range []string{
		`{"op":"watch","rid":1,"view":"count"}`,
		`{"op":"watch","rid":2,"view":"owners","owner":["ann","bob"]}`,
		`{"op":"watch","rid":3,"id":["a","b"]}`,
	} {
		_ = c.handleFrame(frameText, []byte(frame))
		c.workers.Wait()
	}
	for range 2 { // the snapshots, then the events since
		w.queueWatches()
		w.pushEvents(nil)
	}
	c.watches[1].refusal = errors.New("not a friend")
	if w.queueWatches(); len(w.queuedWatches) != 1 {
		t.Errorf("%d watches are queued", len(w.queuedWatches))
	}
	if got, n := w.pushEvents(nil); n != 1 || !bytes.Contains(got, []byte(`"op":"error","rid":2`)) || len(c.watches) != 2 {
		t.Errorf("%q, with %d watches left", got, len(c.watches))
	}
}
