package main

import (
	"bytes"
	"context"
	"fmt"
	"net"

	"github.com/gorilla/websocket"
)

// socketBuffer is the size in bytes of each buffer of a socket. Every frame that the
// driver sends fits, so it takes one write.
const socketBuffer = 1 << 10

// socket is a WebSocket with text frames, which closes when its context ends. One
// goroutine may send while another receives.
type socket struct {
	conn *websocket.Conn
	out  []byte       // reused
	in   bytes.Buffer // reused
}

func dialSocket(ctx context.Context, host, path string, subprotocols ...string) (*socket, error) {
	d := websocket.Dialer{
		ReadBufferSize: 4 * socketBuffer, WriteBufferSize: socketBuffer, Subprotocols: subprotocols,
		NetDial: func(string, string) (net.Conn, error) { return dial(ctx, host) },
	}
	conn, response, err := d.Dial("ws://"+host+path, nil)
	if err != nil {
		return nil, fmt.Errorf("open a WebSocket: %w", err)
	}
	response.Body.Close()
	return &socket{conn: conn}, nil
}

// Close closes the connection without a close frame.
func (s *socket) Close() { s.conn.Close() }

func (s *socket) sendf(format string, args ...any) error {
	s.out = fmt.Appendf(s.out[:0], format, args...)
	return s.conn.WriteMessage(websocket.TextMessage, s.out)
}

// receive returns the next frame, which is valid until the next call. It responds to pings.
func (s *socket) receive() ([]byte, error) {
	_, frame, err := s.conn.NextReader()
	if err != nil {
		return nil, err
	}
	s.in.Reset()
	_, err = s.in.ReadFrom(frame)
	return s.in.Bytes(), err
}

// callf sends a frame and returns the next one, which must begin with want.
func (s *socket) callf(want, format string, args ...any) ([]byte, error) {
	if err := s.sendf(format, args...); err != nil {
		return nil, err
	}
	frame, err := s.receive()
	if err == nil && !bytes.HasPrefix(frame, []byte(want)) {
		err = fmt.Errorf("%w: %s", errAnswer, frame)
	}
	return frame, err
}
