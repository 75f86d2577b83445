package session

import (
	"slices"
	"unicode/utf8"

	"github.com/rollcall/rollcall/api/internal/budget"
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/wire"
)

// longFrame is a frame that waits in writer.long, to be sent as a series of wire.Part.
type longFrame struct {
	rest    []byte // of its payload
	started bool
	hold    budget.Hold
}

// maxLongAnswers limits the responses in writer.long. They hold no weight there, because a reader
// that waits for weight would not read the pongs that they need.
const maxLongAnswers = maxWeight / readWeight

// deferIfLong moves the frame at b[start:] to writer.long if it is longer than a piece, or if an
// earlier frame waits there.
func (w *writer) deferIfLong(b []byte, start int) []byte {
	frame := b[start:]
	if !w.hasParts || len(frame) == 0 || len(frame) <= w.pieceSize && len(w.long) == 0 {
		return b
	}

	f := &longFrame{rest: slices.Clone(framePayload(frame)), hold: w.server.Budgets.Replies.For(w.payer())}
	f.hold.Force(len(f.rest))
	w.long = append(w.long, f)
	return b[:start]
}

// paceAnswers moves the responses to reads from out to writer.long. Those that cannot be sent in
// parts stay in out, and only count against the window.
func (w *writer) paceAnswers(out *pendingFrames) {
	out.large = slices.DeleteFunc(out.large, func(a *largeAnswer) bool {
		switch {
		case !a.isBulk:
			return false
		case !w.hasParts || a.body.IsLarge() || len(w.long) >= maxLongAnswers:
			out.frames = w.countBulk(out.frames, a.size)
			return false
		}
		w.long = append(w.long, &longFrame{rest: a.body.Head, hold: a.hold})
		return true
	})
}

// pushParts appends pieces of the frames in writer.long while there is capacity.
func (w *writer) pushParts(b []byte) []byte {
	for len(w.long) > 0 && w.admitBulk() {
		if len(b) >= maxPushBytes {
			w.hasMore = true
			break
		}

		start, f := len(b), w.long[0]
		b = f.appendPiece(b, w.pieceSize)
		b = w.countBulk(b, len(b)-start)

		if len(f.rest) == 0 {
			f.hold.Release()
			w.long = slices.Delete(w.long, 0, 1)
			w.hasMore = true // mail and events may have waited for it
		}
	}
	return b
}

// appendPiece appends a frame with the next size bytes or slightly fewer. A frame that fits is sent as it is.
func (f *longFrame) appendPiece(b []byte, size int) []byte {
	n := min(size, len(f.rest))
	for n < len(f.rest) && n > size-utf8.UTFMax && !utf8.RuneStart(f.rest[n]) {
		n--
	}
	piece, rest := f.rest[:n], f.rest[n:]

	if f.started || len(rest) > 0 {
		piece = codec.AppendJSONText([]byte(`{"op":"`+wire.OpPart+`","text":`), string(piece))
		if len(rest) > 0 {
			piece = append(piece, `,"more":true`...)
		}
		piece = append(piece, '}')
	}
	f.rest, f.started = rest, true
	return appendFrame(b, frameText, piece)
}

// releaseLong frees the frames that will not be sent.
func (w *writer) releaseLong() {
	for _, f := range w.long {
		f.hold.Release()
	}
	w.long = nil
}
