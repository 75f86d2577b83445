package clientsdk

import (
	"bytes"
	"encoding/json"
	"fmt"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/transfer"
)

// incoming is the frame that a link is receiving. Only the goroutine of readFrames uses it.
type incoming struct {
	read   readTime     // when the node can have read a message in the frame
	parts  []byte       // the texts of its parts so far; nil if it does not come in parts
	buffer bytes.Buffer // reused, because most frames are much smaller than a buffer that fits all
}

// readFrame reads the next frame or part. On a thin link that may take longer than linkSilence.
func (l *link) readFrame() ([]byte, error) {
	l.receiving.Store(l.incoming.parts != nil)
	l.extendDeadline()
	_, r, err := l.ws.NextReader()
	if err != nil {
		return nil, err
	}

	l.receiving.Store(true)
	if l.incoming.parts == nil { // a response between the parts says nothing about their age
		l.incoming.read = l.readTime()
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

// readTime returns when the node can have read a message that begins to arrive: it follows a response
// on the connection, so it is newer than the request.
func (l *link) readTime() readTime {
	l.mu.Lock()
	defer l.mu.Unlock()
	return readTime{l.asked, l.clock.now()}
}

// readTimeOf is readTime for the push that has just arrived. Responses overtake a push that waits for the
// node's window, so its own time counts if that is earlier.
func (l *link) readTimeOf(p *wire.PushedMessage) readTime {
	read := l.incoming.read
	if stamped := l.dialed.add(time.Duration(p.SessionMS) * time.Millisecond); p.SessionMS > 0 && stamped.at.Before(read.earliest.at) {
		read.earliest = stamped
	}
	return read
}

// isFirstPush notes a push for a mailbox, and reports whether it is certainly the first on this link.
func (l *link) isFirstPush(to string) bool {
	if l.pushedTo[to] || len(l.pushedTo) >= wire.MaxSessionLeases {
		return false
	}
	l.pushedTo[to] = true
	return true
}

// joinPart adds a part to its frame, and dispatches the frame after the last one.
func (l *link) joinPart(data []byte, pushed func(op string, frame []byte)) error {
	var part wire.Part
	if err := json.Unmarshal(data, &part); err != nil {
		return fmt.Errorf("the frame does not come from a rollcall node: %w", err)
	}
	if int64(len(l.incoming.parts)+len(part.Text)) > l.maxFrame {
		return ErrAnswerTooLarge
	}

	frame := append(l.incoming.parts, part.Text...) //nolint:gocritic // stored below unless it is complete
	if part.More {
		l.incoming.parts = frame
		return nil
	}
	l.incoming.parts = nil
	return l.dispatchFrame(frame, pushed)
}

// noteBulk notes that a push or a piece of a long frame has arrived.
func (l *link) noteBulk() {
	l.mu.Lock()
	l.lastBulk = time.Now()
	l.mu.Unlock()
	if l.onBulk != nil {
		l.onBulk(l.incoming.read.latest.at)
	}
}

// isBusySince reports whether the response to a request that was sent at the given time may be
// waiting behind pushes. Leaving the link would not help: the next node would push them again.
func (l *link) isBusySince(sent time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lastBulk.After(sent) || l.receiving.Load() && time.Since(l.lastBulk) < DefaultRequestTimeout
}
