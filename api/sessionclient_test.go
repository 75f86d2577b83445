package api_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/gorilla/websocket"
	"github.com/rollcall/rollcall/api/wire"
)

// testSession is the client's end of a session.
type testSession struct {
	t      testing.TB
	ws     *websocket.Conn
	cbor   bool
	rid    int
	pushed []object // pushed frames that came while awaitAnswer waited
}

// object is a decoded frame.
type object map[string]any

// openSession opens a session with a subprotocol.
func (c *client) openSession(protocol string) *testSession {
	c.t.Helper()
	dialer := websocket.Dialer{Subprotocols: []string{"nonsense", protocol}}
	if transport, ok := c.http.Transport.(*http.Transport); ok {
		dialer.NetDialContext = transport.DialContext
	}
	ws, resp, err := dialer.Dial("ws"+strings.TrimPrefix(c.base, "http")+wire.PathSession, nil)
	if err != nil {
		c.t.Fatal(err)
	}
	if resp.Header.Get(wire.HeaderNode) != "n1" || resp.Header.Get(wire.HeaderRequestID) == "" || ws.Subprotocol() != protocol {
		c.t.Errorf("upgraded with %v", resp.Header)
	}
	c.t.Cleanup(func() { ws.Close() })
	return &testSession{t: c.t, ws: ws, cbor: protocol == wire.SessionCBOR}
}

func (c *client) openJSONSession() *testSession {
	c.t.Helper()
	return c.openSession(wire.SessionJSON)
}

// send sends a frame in the session's encoding.
func (l *testSession) send(frame object) {
	l.t.Helper()
	data, err := json.Marshal(frame)
	kind := websocket.TextMessage
	if l.cbor {
		data, err = cbor.Marshal(frame)
		kind = websocket.BinaryMessage
	}
	if err != nil {
		l.t.Fatal(err)
	}
	l.sendRaw(kind, string(data))
}

func (l *testSession) sendRaw(kind int, data string) {
	l.t.Helper()
	if err := l.ws.WriteMessage(kind, []byte(data)); err != nil {
		l.t.Fatal(err)
	}
}

// nextFrame reads the next frame.
func (l *testSession) nextFrame() object {
	l.t.Helper()
	l.ws.SetReadDeadline(time.Now().Add(20 * time.Second))
	kind, data, err := l.ws.ReadMessage()
	if err != nil {
		l.t.Fatal(err)
	}
	if (kind == websocket.BinaryMessage) != l.cbor {
		l.t.Errorf("a frame of type %d", kind)
	}
	if l.cbor {
		var v map[string]any
		if err := cbor.Unmarshal(data, &v); err != nil {
			l.t.Fatal(err)
		}
		if data, err = json.Marshal(stringKeys(v)); err != nil {
			l.t.Fatal(err)
		}
	}
	var frame object
	if err := json.Unmarshal(data, &frame); err != nil {
		l.t.Fatalf("%s: %v", data, err)
	}
	return frame
}

// request sends a request and returns its answer. It keeps pushed frames for
// nextPushed.
func (l *testSession) request(op string, members object) object {
	l.t.Helper()
	l.rid++
	frame := object{"op": op, "rid": l.rid}
	for name, v := range members {
		frame[name] = v
	}
	l.send(frame)
	return l.awaitAnswer(float64(l.rid))
}

// awaitAnswer returns the answer to a request. It keeps pushed frames for nextPushed.
func (l *testSession) awaitAnswer(rid any) object {
	l.t.Helper()
	for {
		frame := l.nextFrame()
		if op := frame["op"]; frame["rid"] == rid && (op == wire.OpOK || op == wire.OpError) {
			return frame
		}
		l.pushed = append(l.pushed, frame)
	}
}

// nextPushed returns the next pushed frame, and fails if its op is another one.
func (l *testSession) nextPushed(op string) object {
	l.t.Helper()
	var frame object
	if len(l.pushed) > 0 {
		frame, l.pushed = l.pushed[0], l.pushed[1:]
	} else {
		frame = l.nextFrame()
	}
	if frame["op"] != op {
		l.t.Fatalf("pushed %v, want %s", frame, op)
	}
	return frame
}

// ok checks that an answer is no problem, and returns it.
func (o object) ok(t testing.TB) object {
	t.Helper()
	if o["op"] != wire.OpOK {
		t.Fatalf("answer %v", o)
	}
	return o
}

// refused checks that an answer is a problem with this code and field, and returns it.
func (o object) refused(t testing.TB, code wire.Code, field string) object {
	t.Helper()
	got, _ := o["field"].(string)
	if o["op"] != wire.OpError || o["code"] != string(code) || got != field || o["status"] != float64(code.Status()) ||
		o["detail"] == "" || o["retryable"] != code.Retryable() {
		t.Fatalf("answer %v, want %s %s", o, code, field)
	}
	return o
}

func (o object) number(t testing.TB, name string) uint64 {
	t.Helper()
	n, ok := o[name].(float64)
	if !ok {
		t.Fatalf("%s is missing in %v", name, o)
	}
	return uint64(n)
}

// register grants a lease and returns its epoch.
func (l *testSession) register(id string) uint64 {
	l.t.Helper()
	return l.request(wire.OpRegister, object{"id": id}).ok(l.t).number(l.t, "epoch")
}

// expectClose checks that the server closes the session with a code. Other frames may
// come first.
func (l *testSession) expectClose(code int) {
	l.t.Helper()
	l.ws.SetReadDeadline(time.Now().Add(20 * time.Second))
	for {
		_, _, err := l.ws.ReadMessage()
		if websocket.IsCloseError(err, code) {
			return
		}
		if err != nil {
			l.t.Fatalf("closed with %v, want %d", err, code)
		}
	}
}
