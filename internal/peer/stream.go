package peer

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/lib/notify"
)

// MaxFrame is the largest payload of a frame, in bytes.
const MaxFrame = 32 << 20

const (
	frameHeader = 4 + 1 + 8
	// frameStep is how many bytes are allocated before any byte of a payload has
	// arrived, so that a false length cannot exhaust the memory.
	frameStep = 256 << 10
)

// frame is one message on a call or a stream.
type frame struct {
	typ     byte
	id      uint64
	payload []byte
}

func (f frame) append(b []byte) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(len(f.payload)))
	b = append(b, f.typ)
	b = binary.BigEndian.AppendUint64(b, f.id)
	return append(b, f.payload...)
}

// readFrame reads one frame into new memory. It returns io.EOF if the connection ends
// between two frames, and io.ErrUnexpectedEOF within one.
func readFrame(r io.Reader, limit int) (frame, error) {
	var header [frameHeader]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return frame{}, err
	}
	size := binary.BigEndian.Uint32(header[:])
	if uint64(size) > uint64(limit) {
		return frame{}, fmt.Errorf("%w: %d bytes, at most %d", ErrTooLarge, size, limit)
	}
	payload, err := readPayload(r, int(size))
	if err != nil {
		return frame{}, err
	}
	return frame{typ: header[4], id: binary.BigEndian.Uint64(header[5:]), payload: payload}, nil
}

// readPayload reads size bytes. The buffer grows with the data that have arrived, see
// frameStep.
func readPayload(r io.Reader, size int) ([]byte, error) {
	if size == 0 {
		return nil, nil
	}
	payload := make([]byte, min(size, frameStep))
	for have := 0; ; {
		n, err := io.ReadFull(r, payload[have:])
		have += n
		if err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
		if err != nil || have == size {
			return payload, err
		}
		grown := make([]byte, min(size, 2*len(payload)))
		copy(grown, payload)
		payload = grown
	}
}

const (
	// writeTimeout is how long a write may take without any progress.
	writeTimeout = 5 * time.Second
	// writeChunk is how many bytes must be written within writeTimeout.
	writeChunk = 256 << 10
	// pendingMax is how many bytes may be queued before Write blocks.
	pendingMax = 4 << 20
	// pendingKept is the capacity of the largest buffer that is reused.
	pendingKept = 1 << 20
	readBuffer  = 64 << 10
)

// StreamHandler serves a stream that another node has opened. The stream is closed when
// it returns.
type StreamHandler func(from Identity, s *Stream)

// Stream is a persistent connection that carries frames to and from one node. Frames
// that are queued during a write leave together with the next one.
type Stream struct {
	conn   net.Conn
	reader *bufio.Reader
	from   Identity
	unbind func() bool // stops watching the port's context

	mu      sync.Mutex
	pending []byte        // frames that wait for the writer
	room    notify.Signal // broadcast when the writer has taken pending
	cause   error         // why the stream was closed

	wake    chan struct{} // capacity 1; signals that pending is not empty
	done    chan struct{} // closed with the stream
	written chan struct{} // closed when the writer has returned
}

func newStream(conn net.Conn, from Identity) *Stream {
	return &Stream{
		conn:    conn,
		reader:  bufio.NewReaderSize(conn, readBuffer),
		from:    from,
		wake:    make(chan struct{}, 1),
		done:    make(chan struct{}),
		written: make(chan struct{}),
	}
}

// HandleStream sets the handler of streams that other nodes open.
func (p *Port) HandleStream(f StreamHandler) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.onStream = f
}

func (p *Port) streamHandler() StreamHandler {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.onStream
}

// DialStream opens a stream to the node at addr. If want is not empty, the node must
// have that server id. ctx limits only the dialling. The caller must close the stream.
func (p *Port) DialStream(ctx context.Context, addr, want string) (*Stream, error) {
	conn, from, err := p.dial(ctx, kindStream, addr, want)
	if err != nil {
		return nil, err
	}
	return p.openStream(conn, from)
}

// openStream makes a stream of a connection and starts its writer. The stream is closed
// with the port.
func (p *Port) openStream(conn net.Conn, from Identity) (*Stream, error) {
	s := newStream(conn, from)
	if !p.startGoroutine(s.runWriter) {
		_ = conn.Close()
		return nil, ErrClosed
	}
	s.unbind = context.AfterFunc(p.ctx, func() { s.closeOnce(ErrClosed) })
	return s, nil
}

func (p *Port) serveStream(conn net.Conn, from Identity) {
	s, err := p.openStream(conn, from)
	if err != nil {
		return
	}
	defer func() { _ = s.Close() }()
	p.streamHandler()(from, s)
}

// From returns the identity of the other node.
func (s *Stream) From() Identity { return s.from }

// Done returns a channel that is closed when either side has closed the stream.
func (s *Stream) Done() <-chan struct{} { return s.done }

// Cause returns why the stream was closed, nil while it is open.
func (s *Stream) Cause() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cause
}

// Write queues a frame and returns. The caller may use payload again at once. Write
// blocks only while 4 MiB are queued, and for at most 5 s without progress. An error
// means that the stream is closed, but nil does not mean that the frame has arrived.
// Write is safe for concurrent use.
func (s *Stream) Write(typ byte, id uint64, payload []byte) error {
	if len(payload) > MaxFrame {
		return fmt.Errorf("%w: %d bytes, at most %d", ErrTooLarge, len(payload), MaxFrame)
	}
	s.mu.Lock()
	for s.cause == nil && len(s.pending) >= pendingMax {
		s.waitForRoom()
	}
	if s.cause != nil {
		defer s.mu.Unlock()
		return s.cause
	}
	s.pending = frame{typ: typ, id: id, payload: payload}.append(s.pending)
	s.mu.Unlock()
	notify.Wake(s.wake)
	return nil
}

// waitForRoom releases the lock and waits until the writer has taken the pending frames
// or the stream is closed.
func (s *Stream) waitForRoom() {
	room := s.room.Next()
	s.mu.Unlock()
	select {
	case <-room:
	case <-s.done:
	}
	s.mu.Lock()
}

// Read returns the next frame. Its payload belongs to the caller. Only one goroutine
// may read at a time. Read has no time limit: to notice a silent peer, send frames
// regularly, and close the stream if no answer comes.
func (s *Stream) Read() (typ byte, id uint64, payload []byte, err error) {
	f, err := readFrame(s.reader, MaxFrame)
	if err != nil {
		s.closeOnce(fmt.Errorf("read from %s: %w", s.from.ServerID(), err))
		return 0, 0, nil, s.Cause()
	}
	return f.typ, f.id, f.payload, nil
}

// Close closes the stream and discards frames that were not written yet. It waits until
// the writer has stopped.
func (s *Stream) Close() error { return s.CloseWith(ErrClosed) }

// CloseWith is Close with a cause, which all reads and writes on this side then return,
// unless the stream had failed before.
func (s *Stream) CloseWith(cause error) error {
	s.closeOnce(cause)
	s.unbind()
	<-s.written
	return nil
}

// closeOnce closes the connection and stores the cause. Only the first call has an
// effect.
func (s *Stream) closeOnce(cause error) {
	s.mu.Lock()
	first := s.cause == nil
	if first {
		s.cause = cause
	}
	s.mu.Unlock()
	if first {
		close(s.done)
		_ = s.conn.Close()
	}
}

// runWriter writes pending frames until the stream is closed.
func (s *Stream) runWriter() {
	defer close(s.written)
	var spare []byte
	for {
		select {
		case <-s.wake:
		case <-s.done:
			return
		}
		taken := s.takePending(spare)
		if err := s.writeChunks(taken); err != nil {
			s.closeOnce(fmt.Errorf("write to %s: %w", s.from.ServerID(), err))
			return
		}
		spare = nil
		if cap(taken) <= pendingKept {
			spare = taken[:0]
		}
	}
}

// takePending returns the pending frames and leaves the empty buffer spare in their place.
func (s *Stream) takePending(spare []byte) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	taken := s.pending
	s.pending = spare
	s.room.Broadcast()
	return taken
}

// writeChunks writes b. Each chunk must be written within writeTimeout.
func (s *Stream) writeChunks(b []byte) error {
	for len(b) > 0 {
		n := min(len(b), writeChunk)
		if err := s.conn.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
			return err
		}
		if _, err := s.conn.Write(b[:n]); err != nil {
			return err
		}
		b = b[n:]
	}
	return nil
}
