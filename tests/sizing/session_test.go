//go:build linux

package sizing_test

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	"github.com/rollcall/rollcall/api/wire"
)

type frame = map[string]any

// session is a connected client with one lease. It is much lighter than a client of the SDK.
type session struct {
	conn *websocket.Conn
	id   string
}

// joinRequest is the frame register, or with rooms the frame join.
type joinRequest struct {
	Op    string  `json:"op"`
	RID   string  `json:"rid"`
	ID    string  `json:"id"`
	Rooms []frame `json:"rooms,omitempty"`
	wire.Registration
}

// response has the fields of a frame that a session reads.
type response struct {
	Op     string
	Detail string
}

// connect opens a session for each visitor, and keeps them until the benchmark ends.
func (n *node) connect(b *testing.B, count int, visitorAt func(i int) visitor) {
	var running sync.WaitGroup
	b.Cleanup(running.Wait)

	forEach(b, count, func(ctx context.Context, i int) error {
		s, err := n.openSession(ctx, visitorAt(i))
		if err != nil {
			return err
		}

		context.AfterFunc(b.Context(), func() { s.conn.Close() })
		running.Go(func() {
			err := s.discardFrames()
			if b.Context().Err() == nil {
				b.Errorf("the session of %s has ended: %v", s.id, err)
			}
		})
		return nil
	})
}

// openSession registers the visitor, and joins and watches its rooms.
func (n *node) openSession(ctx context.Context, v visitor) (*session, error) {
	dialer := websocket.Dialer{TLSClientConfig: n.tls, Subprotocols: []string{wire.SessionJSON}}
	header := http.Header{"Authorization": {"Bearer " + n.token}}
	conn, handshake, err := dialer.DialContext(ctx, "wss://"+n.addr+"/v1/session", header)
	if err != nil {
		return nil, fmt.Errorf("open a session: %w", err)
	}
	handshake.Body.Close()

	// The default handler gives up after a second, which a busy machine can exceed.
	conn.SetPingHandler(func(data string) error {
		return conn.WriteControl(websocket.PongMessage, []byte(data), time.Time{})
	})

	s := &session{conn: conn, id: v.id}
	if err := s.join(v); err != nil {
		conn.Close()
		return nil, fmt.Errorf("register %s: %w", v.id, err)
	}
	return s, nil
}

func (s *session) join(v visitor) error {
	request := joinRequest{Op: "register", RID: "join", ID: v.id, Registration: v.registration()}
	for _, room := range v.rooms {
		request.Op = "join"
		request.Rooms = append(request.Rooms, frame{"suffix": "." + room, "service": room})
	}
	if err := s.conn.WriteJSON(request); err != nil {
		return err
	}
	if err := s.read(); err != nil {
		return err
	}

	for _, room := range v.rooms {
		if err := s.conn.WriteJSON(frame{"op": "watch", "rid": room, "service": room, "view": "people"}); err != nil {
			return err
		}
	}
	return nil
}

// discardFrames reads until the session fails.
func (s *session) discardFrames() error {
	for {
		if err := s.read(); err != nil {
			return err
		}
	}
}

// read discards the next frame. A problem and a lost lease are errors.
func (s *session) read() error {
	var r response
	if err := s.conn.ReadJSON(&r); err != nil {
		return err
	}
	if r.Op == "error" || r.Op == "lost" {
		return fmt.Errorf("got the frame %q: %s", r.Op, r.Detail)
	}
	return nil
}
