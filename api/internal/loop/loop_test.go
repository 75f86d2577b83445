package loop

import (
	"net"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/backend/backendtest"
	"github.com/rollcall/rollcall/api/internal/conns"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/origin"
	"github.com/rollcall/rollcall/api/internal/ratelimit"
	"github.com/rollcall/rollcall/api/wire"
)

const hotBeat = "POST /v1/leases/web-000001/heartbeat HTTP/1.1\r\nHost: 127.0.0.1:7700\r\nContent-Type: application/json\r\nContent-Length: 32\r\n\r\n" + `{"epoch":1700000000000,"seq":17}`

const hotGrant = "PUT /v1/leases/web-000001 HTTP/1.1\r\nHost: 127.0.0.1:7700\r\nContent-Type: application/json\r\nContent-Length: 104\r\n\r\n" + someRegistration

const someRegistration = `{"service":"web","address":"10.0.0.5","port":8080,"tags":["v2","eu"],"meta":{"zone":"a"},"ttl_ms":10000}`

// discard is a connection that takes whatever is written.
type discard struct{ net.Conn }

func (discard) Write(b []byte) (int, error) { return len(b), nil }

func (discard) Close() error { return nil }

// newLoop returns a loop whose responses are discarded.
func newLoop(t *testing.T, c ops.Config) *Loop {
	t.Helper()
	s, err := ops.New(c)
	if err != nil {
		t.Fatal(err)
	}
	there, here := net.Pipe()
	t.Cleanup(func() { there.Close() })
	server := New(s, origin.NewGate(nil), exchange.NewRequestIDs(),
		Route{"POST", "", access.OpRenew, s.Metrics.Route("heartbeat")}, Route{"PUT", "", access.OpRegister, s.Metrics.Route("registration")},
		Route{"POST", "", access.OpSend, s.Metrics.Route("message")})
	return server.newLoop(&conns.Conn{Conn: discard{here}})
}

// TestLoopMakesNothing: a client that repeats its heartbeats costs no memory, and
// one that repeats a registration what the command takes.
func TestLoopMakesNothing(t *testing.T) {
	l := newLoop(t, ops.Config{Node: backendtest.New(0)})
	tracedBeat := strings.Replace(hotBeat, "\r\n", "\r\nTraceparent: 00-0123456789abcdef0123456789abcdef-0123456789abcdef-01\r\nBaggage: a=b\r\n", 1)
	for _, c := range []struct {
		asked string
		most  float64
	}{{hotBeat, 0}, {tracedBeat, 0}, {hotGrant, mostPerGrant}} {
		each := testing.AllocsPerRun(1000, func() {
			l.held = copy(l.in[:], c.asked)
			if l.asked.read(l.in[:l.held], wire.MaxBody) != hot || l.answerRequest() != hot || l.held != 0 {
				t.Fatal("not answered")
			}
		})
		if each > c.most {
			t.Errorf("%v allocations, want at most %v: %.40q", each, c.most, c.asked)
		}
	}
}

// mostPerGrant is what a registration makes on its way: its body's values, the
// command, the lease of the node, and the context that bounds it.
const mostPerGrant = 32

func TestLoopChecksTokensWithoutAllocating(t *testing.T) {
	token := wire.NewCredential(wire.Pin{1})
	token.ID = wire.FirstTokenID
	asked := strings.Replace(hotBeat, "\r\n", "\r\nAuthorization: Bearer "+token.Text()+"\r\n", 1)
	l := newLoop(t, ops.Config{
		Node: backendtest.New(0), Rates: ratelimit.Rates{Renewals: 1e6},
		Access: access.Config{Mode: access.Required, FirstTokens: [][32]byte{token.Hash()}},
	})
	each := testing.AllocsPerRun(1000, func() {
		l.held = copy(l.in[:], asked)
		if l.asked.read(l.in[:l.held], wire.MaxBody) != hot || l.answerRequest() != hot {
			t.Fatal("not answered")
		}
	})
	if each > 0 {
		t.Errorf("%v allocations for a heartbeat", each)
	}
}
