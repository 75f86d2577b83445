package api_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
)

// script is a connection whose client sends these pieces, each of which is one
// read, and then ends its side.
type script struct {
	mu     sync.Mutex
	pieces [][]byte
	said   bytes.Buffer  // by the server
	closed chan struct{} // by the server
	once   sync.Once
}

func newScript(pieces ...[]byte) *script {
	some := slices.DeleteFunc(slices.Clone(pieces), func(p []byte) bool { return len(p) == 0 })
	return &script{pieces: some, closed: make(chan struct{})}
}

func (c *script) Read(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.pieces) == 0 {
		return 0, io.EOF
	}
	n := copy(b, c.pieces[0])
	if c.pieces[0] = c.pieces[0][n:]; len(c.pieces[0]) == 0 {
		c.pieces = c.pieces[1:]
	}
	return n, nil
}

func (c *script) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.said.Write(b)
}

func (c *script) Close() error {
	c.once.Do(func() { close(c.closed) })
	return nil
}

func (c *script) LocalAddr() net.Addr              { return &net.TCPAddr{} }
func (c *script) RemoteAddr() net.Addr             { return &net.TCPAddr{} }
func (c *script) SetDeadline(time.Time) error      { return nil }
func (c *script) SetReadDeadline(time.Time) error  { return nil }
func (c *script) SetWriteDeadline(time.Time) error { return nil }

// door is a listener whose connections a test makes.
type door struct{ *pipes }

// serveDoor serves what comes through a door until the test ends.
func serveDoor(t testing.TB, c api.Config) (*api.Server, *door) {
	t.Helper()
	s, err := api.New(c)
	if err != nil {
		t.Fatal(err)
	}
	d, h, ended := &door{&pipes{make(chan net.Conn), make(chan struct{})}}, s.HTTPServer(), make(chan error, 1)
	go func() { ended <- h.Serve(s.Listener(d, api.ListenerConfig{})) }()
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		if err := errors.Join(s.Close(ctx), h.Close()); err != nil {
			t.Error(err)
		}
		if err := <-ended; !errors.Is(err, http.ErrServerClosed) {
			t.Error(err)
		}
	})
	return s, d
}

// play plays a script and returns what the server said until it closed.
func (d *door) play(pieces ...[]byte) []byte {
	c := newScript(pieces...)
	d.conns <- c
	<-c.closed
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.said.Bytes()
}

// alone makes all requests of a client go over one connection. Package http's
// Transport takes another one where its own goroutines are late.
func (c *client) alone() {
	c.t.Helper()
	conn := c.dial(time.Minute)
	c.http = &http.Client{Transport: &soleConn{conn, bufio.NewReader(conn)}}
}

// soleConn is a http.RoundTripper for one request after the other.
type soleConn struct {
	out io.Writer
	in  *bufio.Reader
}

func (c *soleConn) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := r.Write(c.out); err != nil {
		return nil, err
	}
	return http.ReadResponse(c.in, r)
}

// TestConnectionsMove: a connection whose client registers and then renews is a
// loop's from its second heartbeat on. One that alternates stays with package
// http after three moves, unless each was worth it.
func TestConnectionsMove(t *testing.T) {
	for _, tt := range []struct{ rounds, beats, byLoops int }{
		{1, 3, 2}, {3, 3, 6}, {4, 3, 6}, {7, 3, 6}, {7, 33, 7 * 32},
	} {
		n, c := newServer(t)
		c.alone()
		seq := uint64(1)
		for range tt.rounds {
			g := c.register("a", "")
			for range tt.beats {
				seq++
				c.beat("a", g.Epoch, seq).is(200)
			}
		}
		if got := int(n.beats.Load()); got != tt.byLoops {
			t.Errorf("%+v: loops answered %d", tt, got)
		}
	}
}

// TestRegistrationsMove: registrations that a loop knows bring a connection back to
// it, and such as it does not know use no moves up.
func TestRegistrationsMove(t *testing.T) {
	key := header("Idempotency-Key", "k")
	large := "{}" + strings.Repeat(" ", 2000)
	for _, tt := range []struct {
		body            string
		options         []option
		grants, byLoops int
		beatsByLoops    int64
	}{
		{"{}", nil, 5, 4, 3}, // the list before them made the connection package http's
		{"{}", []option{key}, 5, 4, 3},
		{"{}", []option{header("X", "y")}, 5, 4, 3},
		{"{}", []option{header("Accept", wire.TypeJSON+", "+wire.TypeCBOR+";q=0.1")}, 5, 0, 2},
		{"", nil, 5, 0, 2},
		{large, nil, 5, 0, 2},
		{large + large[2:], nil, 5, 0, 2},
	} {
		n, c := newServer(t)
		c.alone()
		c.do("GET", "/v1/alive", "").is(200)
		var g wire.Grant
		for range tt.grants {
			g = into[wire.Grant](c.do("PUT", "/v1/leases/a", tt.body, tt.options...))
		}
		if got := int(n.unbrought.Load()); got != tt.byLoops {
			t.Errorf("%.20s %v: loops registered %d times, want %d", tt.body, tt.options, got, tt.byLoops)
		}
		for seq := range uint64(3) {
			c.beat("a", g.Epoch, seq+1).is(200)
		}
		if got := n.beats.Load(); got != tt.beatsByLoops {
			t.Errorf("%.20s %v: loops renewed %d times, want %d", tt.body, tt.options, got, tt.beatsByLoops)
		}
	}
}

// visitor is a client at a door.
type visitor struct {
	net.Conn
	t  *testing.T
	in *bufio.Reader
}

func (d *door) visit(t *testing.T) *visitor {
	there, here := net.Pipe()
	d.conns <- there
	t.Cleanup(func() { here.Close() })
	return &visitor{here, t, bufio.NewReader(here)}
}

func (v *visitor) say(text string) {
	v.t.Helper()
	if _, err := io.WriteString(v.Conn, text); err != nil {
		v.t.Fatal(err)
	}
}

// hear reads an answer to its end.
func (v *visitor) hear() *http.Response {
	v.t.Helper()
	resp, err := http.ReadResponse(v.in, nil)
	if err != nil {
		v.t.Fatal(err)
	}
	if _, err := io.Copy(io.Discard, resp.Body); err != nil {
		v.t.Fatal(err)
	}
	return resp
}

// closed waits until the server closes, and returns after how long.
func (v *visitor) closed() time.Duration {
	v.t.Helper()
	began := time.Now()
	if rest, err := io.ReadAll(v.in); err != nil || len(rest) > 0 {
		v.t.Errorf("the server said %q and then: %v", rest, err)
	}
	return time.Since(began)
}

// TestLoopsEnd: when the server closes, idle connections are closed at once, and
// a heartbeat that is under way is answered. What comes then is package http's.
func TestLoopsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode()
		n.run(t)
		n.gate = make(chan struct{})
		s, d := serveDoor(t, api.Config{Node: n})
		fresh, half, busy := d.visit(t), d.visit(t), d.visit(t)
		half.say(beatOf(1)[:50])
		busy.say(beatOf(1))
		synctest.Wait()
		ended := make(chan error, 1)
		go func() { ended <- s.Close(t.Context()) }()
		if fresh.closed() != 0 || half.closed() != 0 {
			t.Error("idle connections were not closed at once")
		}
		synctest.Wait()
		select {
		case err := <-ended:
			t.Fatalf("closed over a heartbeat: %v", err)
		default:
		}
		close(n.gate)
		if resp := busy.hear(); resp.StatusCode != 404 || !resp.Close {
			t.Errorf("the last answer: %v", resp)
		}
		busy.closed()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		late := d.visit(t)
		late.say(beatOf(1))
		if resp := late.hear(); resp.Close || n.beats.Load() != 1 {
			t.Errorf("after the end: %v", resp)
		}
	})
}

// TestCloseTakesLoopsAway: a beat that is never answered does not keep the server
// from ending.
func TestCloseTakesLoopsAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode()
		n.run(t)
		n.gate = make(chan struct{})
		s, d := serveDoor(t, api.Config{Node: n})
		v := d.visit(t)
		v.say(beatOf(1))
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		began := time.Now()
		if err := s.Close(ctx); !errors.Is(err, context.DeadlineExceeded) || time.Since(began) > 4*time.Second {
			t.Errorf("closed after %v: %v", time.Since(began), err)
		}
		v.closed()
		close(n.gate)
	})
}

// TestSilentClientsAreLeft: how long who says nothing, or little at a time, holds
// a connection.
func TestSilentClientsAreLeft(t *testing.T) {
	for name, tt := range map[string]struct {
		low, high time.Duration
		client    func(v *visitor)
	}{
		"new":  {5 * time.Second, 5 * time.Second, func(*visitor) {}},
		"half": {5 * time.Second, 6 * time.Second, func(v *visitor) { v.say(beatOf(1)[:50]) }},
		"idle": {2 * time.Minute, 2*time.Minute + 5*time.Second, func(v *visitor) {
			v.say(beatOf(1))
			v.hear()
		}},
		"idle after many": {2 * time.Minute, 2*time.Minute + 5*time.Second, func(v *visitor) {
			for range 100 {
				<-time.After(3 * time.Second)
				v.say(beatOf(1))
				v.hear()
			}
		}},
		"idle after a late half": {2 * time.Minute, 2*time.Minute + 5*time.Second, func(v *visitor) {
			for range 3 {
				v.say(beatOf(1)[:50])
				<-time.After(900 * time.Millisecond)
				v.say(beatOf(1)[50:])
				v.hear()
			}
		}},
		"half of the next": {5 * time.Second, 6 * time.Second, func(v *visitor) {
			v.say(beatOf(1) + beatOf(1)[:50])
			v.hear()
		}},
		"idle after a late body": {2 * time.Minute, 2*time.Minute + 5*time.Second, func(v *visitor) {
			v.say(strings.TrimSuffix(beatOf(1), `{"epoch":1,"seq":1}`))
			<-time.After(14 * time.Second)
			v.say(`{"epoch":1,"seq":`)
			<-time.After(900 * time.Millisecond)
			v.say("1}")
			if resp := v.hear(); resp.StatusCode != 404 {
				v.t.Errorf("%v", resp)
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNode()
				n.run(t)
				_, d := serveDoor(t, api.Config{Node: n})
				v := d.visit(t)
				tt.client(v)
				if after := v.closed(); after < tt.low || after > tt.high {
					t.Errorf("closed after %v, want %v to %v", after, tt.low, tt.high)
				}
			})
		})
	}
}

// TestDrippingClientsAreLeft: who sends a byte at a time does not get more time
// for it, and who does not read is cut off.
func TestDrippingClientsAreLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode()
		n.run(t)
		_, d := serveDoor(t, api.Config{Node: n})
		v, began := d.visit(t), time.Now()
		go func() {
			for _, b := range []byte(beatOf(1)) {
				if _, err := v.Write([]byte{b}); err != nil {
					return
				}
				<-time.After(500 * time.Millisecond)
			}
		}()
		_, _ = io.Copy(io.Discard, v.in) // it may be told so
		if after := time.Since(began); after > 7*time.Second {
			t.Errorf("a dripping client was left after %v", after)
		}
		deaf, began := d.visit(t), time.Now()
		deaf.say(beatOf(1)) // the answer waits until it is read
		<-time.After(40 * time.Second)
		if rest, err := io.ReadAll(deaf.in); err != nil || len(rest) > 0 {
			t.Errorf("who read nothing for %v reads %q: %v", time.Since(began), rest, err)
		}
	})
}
