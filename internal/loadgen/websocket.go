package loadgen

import (
	"bufio"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/loadgen/driver"
)

// Opcodes of WebSocket frames (RFC 6455, section 5.2).
const (
	frameContinued = 0x0
	frameText      = 0x1
	frameBinary    = 0x2
	frameClose     = 0x8
	framePing      = 0x9
	framePong      = 0xA
)

// Bits and length codes in the head of a frame.
const (
	finalBit     = 0x80
	reservedBits = 0x70
	opcodeBits   = 0x0f
	maskBit      = 0x80
	length16     = 126 // a length of two bytes follows
	length64     = 127 // a length of eight bytes follows
)

var (
	errFrame     = errors.New("malformed WebSocket frame")
	errFrameLong = errors.New("WebSocket message is too long")
	errClosed    = errors.New("the node closed the session")
)

// socket is the client side of a WebSocket. It collects the frames that are written, and
// sends them with one system call when it runs out of frames to read.
//
// The protocol is written by hand because the driver takes its CPU time from the nodes on
// the same machine. With gorilla/websocket, which allocates and locks for every message, a
// pipelined heartbeat costs the driver about a third more, and that lowers the measured
// throughput.
type socket struct {
	conn    *conn
	in      *bufio.Reader // reads from the socket itself
	message []byte        // the last message that was read; reused
	arrived time.Time     // when the last read returned
	out     []byte        // frames to send; reused
	key     [4]byte       // masks all frames
	tail    uint64        // if not 0, how many bytes are kept from the end of a frame that exceeds the read buffer

	// refill, unless it is nil, writes more frames before each read. If it returns a
	// duration other than 0, it is called again after that time, unless input arrives.
	refill func() (again time.Duration, err error)
}

// openSession turns a new connection into a WebSocket with a read buffer of that size (RFC
// 6455, section 4.1). A refusal is returned as a *wire.Problem.
func (c *conn) openSession(protocol string, buffer int) (*socket, error) {
	s := &socket{conn: c}
	var nonce [16]byte
	_, _ = rand.Read(nonce[:]) // never fails
	_, _ = rand.Read(s.key[:])
	c.buffer = 0 // the socket has its own
	c.header = fmt.Appendf(nil, "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"+
		"Sec-WebSocket-Protocol: %s\r\nSec-WebSocket-Key: %s\r\n", protocol, base64.StdEncoding.EncodeToString(nonce[:]))
	if err := c.send("GET", []byte(wire.PathSession), "", nil); err != nil {
		return nil, err
	}
	s.in = bufio.NewReaderSize(s, buffer)
	c.in.In = s.in // the first frames may arrive together with the response
	if _, err := c.expectHead(http.StatusSwitchingProtocols); err != nil {
		return nil, err
	}
	return s, nil
}

// Read sends the collected frames and waits for input. It hides the timeouts that refill
// asks for, because they may fall in the middle of a frame.
func (s *socket) Read(b []byte) (n int, err error) {
	for {
		var again time.Duration
		if s.refill != nil {
			if again, err = s.refill(); err != nil {
				return 0, err
			}
		}
		if len(s.out) > 0 {
			if _, err := s.conn.nc.Write(s.out); err != nil {
				return 0, fmt.Errorf("send frames: %w", err)
			}
			s.out = s.out[:0]
		}
		if again != 0 {
			s.conn.allowSilence(again)
			s.conn.deadlineSet = time.Time{}
		}
		if n, err = s.conn.nc.Read(b); again == 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			s.arrived = time.Now()
			return n, err
		}
	}
}

// writeFrame adds a masked frame to those that the next read sends.
func (s *socket) writeFrame(opcode byte, payload []byte) {
	b := append(s.out, finalBit|opcode)
	switch n := len(payload); {
	case n < length16:
		b = append(b, maskBit|byte(n))
	case n < 1<<16:
		b = binary.BigEndian.AppendUint16(append(b, maskBit|length16), uint16(n))
	default:
		b = binary.BigEndian.AppendUint64(append(b, maskBit|length64), uint64(n))
	}
	s.out = append(append(b, s.key[:]...), payload...)
	b = s.out[len(s.out)-len(payload):]
	half := uint64(binary.LittleEndian.Uint32(s.key[:]))
	for word := half | half<<32; len(b) >= 8; b = b[8:] {
		binary.LittleEndian.PutUint64(b, binary.LittleEndian.Uint64(b)^word)
	}
	for i := range b {
		b[i] ^= s.key[i%len(s.key)]
	}
}

// readMessage returns the next text or binary message, which is valid until the next call.
// It responds to pings on the way.
func (s *socket) readMessage() (opcode byte, message []byte, err error) {
	s.message = s.message[:0]
	for {
		have := len(s.message)
		first, err := s.readFrame()
		if err != nil {
			return 0, nil, err
		}
		switch op, final := first&opcodeBits, first&finalBit != 0; {
		case opcode == 0 && (op == frameText || op == frameBinary), opcode != 0 && op == frameContinued:
			if opcode |= op; final {
				return opcode, s.message, nil
			}
		case final && op == framePing:
			s.writeFrame(framePong, s.message[have:])
			s.message = s.message[:have]
		case final && op == framePong:
			s.message = s.message[:have]
		case final && op == frameClose:
			return 0, nil, errClosed
		default:
			return 0, nil, fmt.Errorf("%w: unexpected first byte %#x", errFrame, first)
		}
	}
}

// readFrame appends the payload of a frame to s.message, and returns the frame's first byte.
func (s *socket) readFrame() (first byte, err error) {
	head, err := s.take(2)
	if err != nil {
		return 0, err
	}
	first, length := head[0], uint64(head[1])
	switch {
	case first&reservedBits != 0 || length&maskBit != 0:
		return 0, fmt.Errorf("%w: head %x", errFrame, head)
	case length == length16:
		if head, err = s.take(2); err != nil {
			return 0, err
		}
		length = uint64(binary.BigEndian.Uint16(head))
	case length == length64:
		if head, err = s.take(8); err != nil {
			return 0, err
		}
		length = binary.BigEndian.Uint64(head)
	}
	if s.tail > 0 && length > uint64(s.in.Size()) && length <= driver.MaxBody {
		if _, err := s.in.Discard(int(length - s.tail)); err != nil {
			return 0, err
		}
		length = s.tail
	}
	have := len(s.message)
	if length > uint64(driver.MaxBody-have) {
		return 0, errFrameLong
	}
	s.message = slices.Grow(s.message, int(length))[:have+int(length)]
	_, err = io.ReadFull(s.in, s.message[have:])
	return first, err
}

// take consumes n bytes, which are valid until the next read.
func (s *socket) take(n int) ([]byte, error) {
	b, err := s.in.Peek(n)
	_, _ = s.in.Discard(len(b)) // they are in the buffer
	return b, err
}
