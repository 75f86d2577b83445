package transport

import (
	"bytes"
	"encoding/json"
	"fmt"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk/internal/bootclock"
	"github.com/rollcall/rollcall/internal/lib/transfer"
)

// ReadTime bounds when a node read some messages, which is when their ExpiresInMS began. The client
// cannot tell whether the time in between passed before that, in a long poll, or afterwards, in a buffer.
type ReadTime struct{ Earliest, Latest bootclock.Instant }

// incoming is the frame that a link is receiving. Only the goroutine of readFrames uses it.
type incoming struct {
	read   ReadTime     // when the node can have read a message in the frame
	parts  []byte       // the texts of its parts so far; nil if it does not come in parts
	buffer bytes.Buffer // reused, because most frames are much smaller than a buffer that fits all
}

// readFrame reads the next frame or part. On a thin link that may take longer than linkSilence.
func (l *Link) readFrame() ([]byte, error) {
	l.Receiving.Store(l.incoming.parts != nil)
	l.extendDeadline()
	_, r, err := l.ws.NextReader()
	if err != nil {
		return nil, err
	}

	l.Receiving.Store(true)
	if l.incoming.parts == nil { // a response between the parts says nothing about their age
		// A message follows a response on the connection, so it is newer than the request.
		l.mu.Lock()
		l.incoming.read = ReadTime{l.asked, l.client.Clock.Now()}
		l.mu.Unlock()
	}

	size, buffer := 0, &l.incoming.buffer
	buffer.Reset()
	_, err = buffer.ReadFrom(&transfer.Reader{From: r, OnProgress: func(data []byte) {
		if size += len(data); size > frameBuffer {
			l.extendDeadline()
			l.noteBulk()
		}
	}})

	frame := buffer.Bytes()
	if len(frame) > frameBuffer {
		*buffer = bytes.Buffer{} // an idle link keeps no large buffer
		return frame, err
	}
	return bytes.Clone(frame), err
}

// ReadTimeOf is ReadTime for the push that has just arrived, with its SessionMS. Responses overtake a push that waits for the
// node's window, so its own time counts if that is earlier.
func (l *Link) ReadTimeOf(sessionMS int64) ReadTime {
	read := l.incoming.read
	if stamped := l.dialed.Add(time.Duration(sessionMS) * time.Millisecond); sessionMS > 0 && stamped.At.Before(read.Earliest.At) {
		read.Earliest = stamped
	}
	return read
}

// joinPart adds a part to its frame, and dispatches the frame after the last one.
func (l *Link) joinPart(data []byte) error {
	var part wire.Part
	if err := json.Unmarshal(data, &part); err != nil {
		return fmt.Errorf("the frame does not come from a rollcall node: %w", err)
	}
	if int64(len(l.incoming.parts)+len(part.Text)) > l.client.MaxAnswer {
		return ErrTooLarge
	}

	frame := append(l.incoming.parts, part.Text...) //nolint:gocritic // stored below unless it is complete
	if part.More {
		l.incoming.parts = frame
		return nil
	}
	l.incoming.parts = nil
	return l.dispatchFrame(frame)
}

// noteBulk notes that a push or a piece of a long frame has arrived.
func (l *Link) noteBulk() {
	l.mu.Lock()
	l.lastBulk = time.Now()
	l.mu.Unlock()
	l.Node.noteArriving(l.incoming.read.Latest.At)
}

// isBusySince reports whether the response to a request that was sent at the given time may be
// waiting behind bulk data. Leaving the link would not help: the next node would push them again.
func (l *Link) isBusySince(sent time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lastBulk.After(sent) || l.Receiving.Load() && time.Since(l.lastBulk) < linkDrain || l.client.isCongested()
}
