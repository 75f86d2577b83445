package statedb

import (
	"bytes"
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/raftstore/internal/storetest"
	"github.com/rollcall/rollcall/raftstore/internal/watchdog"
)

// slowStream takes a fixed time for each piece of a copy.
type slowStream struct {
	io.Reader
	piece time.Duration
}

func (s slowStream) Read(p []byte) (int, error) {
	n, err := s.Reader.Read(p)
	<-time.After(s.piece * time.Duration(n) / format.CopyPiece)
	return n, err
}

// TestALongCopyIsNoHang: the time limit applies to each piece, not to the whole copy.
func TestALongCopyIsNoHang(t *testing.T) {
	stream := storetest.Frame(t, format.FrameHeader{Index: 9}, make([]byte, 3*format.CopyPiece))
	for _, copying := range []struct {
		piece time.Duration
		fatal int
	}{{watchdog.BackgroundTimeout * 2 / 3, 0}, {watchdog.BackgroundTimeout * 3 / 2, 1}} {
		synctest.Test(t, func(t *testing.T) {
			db, fatal := newDB(t), 0
			db.disk.OnFatal = func(error) { fatal++ }
			done := make(chan error, 1)
			go func() {
				_, _, err := db.Receive(slowStream{bytes.NewReader(stream), copying.piece}, "")
				done <- err
			}()
			ctx, cancel := context.WithTimeout(t.Context(), 5*watchdog.BackgroundTimeout)
			defer cancel()
			db.disk.Watch(ctx)
			must(t, <-done)
			if fatal != copying.fatal {
				t.Errorf("%v for a piece: fatal %d times, want %d", copying.piece, fatal, copying.fatal)
			}
		})
	}
}
