// Package session serves the WebSocket protocol: requests in any order, and pushed mail,
// events and ends of leases.
package session

import (
	"bufio"
	"context"
	"encoding/base64"
	"errors"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/gorilla/websocket"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/conns"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/feed"
	"github.com/rollcall/rollcall/api/internal/longlived"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/people"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/internal/snapshot"
	"github.com/rollcall/rollcall/api/internal/tenancy"
	"github.com/rollcall/rollcall/api/internal/workers"
	"github.com/rollcall/rollcall/api/wire"
)

// Server serves the sessions of one node.
type Server struct {
	*ops.Service
	snapshots   *snapshot.Reader
	feeds       *feed.Opener
	rooms       *people.Rooms
	sessions    *longlived.Pool
	lobby       *lobby
	leaseOwners *leaseOwners
	departures  *departures
	newcomers   newcomers
	behindCheck behindCheck
	goroutines  workers.Pool // for writers and requests
	started     time.Time    // see alignTime
}

// New returns a server without sessions. Its owner closes its pools, and
// then calls Stop.
func New(service *ops.Service, snapshots *snapshot.Reader, feeds *feed.Opener) *Server {
	s := &Server{
		Service: service, snapshots: snapshots, feeds: feeds, rooms: people.NewRooms(service), sessions: longlived.NewPool("sessions", service.Limits.Sessions),
		lobby: newLobby(), leaseOwners: newLeaseOwners(backend.ForSessions(maxOwnedLeases, service.Limits.Sessions)),
		departures: newDepartures(backend.ForSessions(maxDepartures, service.Limits.Sessions)), started: time.Now(),
	}
	s.sessions.PerOwner = tenancy.OwnerSessions
	s.sessions.LastWriteTimeout, s.lobby.pool.LastWriteTimeout = drainTimeout, conns.ClosingWriteTimeout
	return s
}

// Pools returns the pools that hold the sessions.
func (s *Server) Pools() []*longlived.Pool { return []*longlived.Pool{s.sessions, s.lobby.pool} }

// Stop ends the goroutines that outlive sessions.
func (s *Server) Stop() {
	s.leaseOwners.stop()
	s.behindCheck.stop()
	s.departures.stop()
	s.goroutines.Stop()
}

// alignTime returns the last instant up to t at which the timers of all sessions may fire. Waking
// the process costs more than a ping, so idle sessions share their wake-ups.
func (s *Server) alignTime(t time.Time, step time.Duration) time.Time {
	return s.started.Add(t.Sub(s.started).Truncate(step))
}

const (
	headerUpgrade     = "Upgrade"
	headerSubprotocol = "Sec-WebSocket-Protocol"
	headerVersion     = "Sec-WebSocket-Version"
	socketVersion     = "13" // of RFC 6455, the only one
)

// idleBuffer is the size in bytes of a session's read buffer while the client sends
// little; see conns.Burst. The library replaces a buffer of 256 bytes or less.
const idleBuffer = 288

// GetSession upgrades a request to a session, which goes on after the handler returns.
func (s *Server) GetSession(_ context.Context, r *exchange.Request) (exchange.Response, error) {
	protocol, err := chooseProtocol(r.HTTP)
	if err != nil {
		r.Header.Set(headerVersion, socketVersion)
		return exchange.Response{}, err
	}
	s.Gates.Upgrade.Wait()
	if status := s.Node.Status(); status.Behind || status.NeverCaughtUp {
		return exchange.Response{}, status.CatchUpError()
	}
	pool := s.poolFor(r.Caller)
	if err := s.EnterPool(pool, r.Caller); err != nil {
		return exchange.Response{}, err
	}
	if err := s.openSession(r, protocol); err != nil {
		s.LeavePool(pool, r.Caller)
		return exchange.Response{}, err
	}
	return exchange.Response{Status: http.StatusSwitchingProtocols, Stream: func(http.ResponseWriter) {}}, nil
}

// chooseProtocol checks the parts of the handshake that the library would check only
// after it has answered. It returns the client's first subprotocol that this server
// supports.
func chooseProtocol(r *http.Request) (string, error) {
	if r.Method != http.MethodGet || !websocket.IsWebSocketUpgrade(r) {
		return "", problem.Invalid(headerUpgrade, "%s: this path serves WebSockets: want GET with Connection: Upgrade and Upgrade: websocket, which a proxy has to forward", headerUpgrade)
	}
	if version := r.Header.Get(headerVersion); version != socketVersion {
		return "", problem.Invalid(headerUpgrade, "%s: %s is %s: want %s", headerUpgrade, headerVersion, problem.Quote(version), socketVersion)
	}
	key, err := base64.StdEncoding.DecodeString(r.Header.Get("Sec-WebSocket-Key"))
	if err != nil || len(key) != 16 {
		return "", problem.Invalid("Sec-WebSocket-Key", "Sec-WebSocket-Key: want 16 bytes in Base64")
	}
	for _, line := range r.Header.Values(headerSubprotocol) { // the library reads only the first line
		for protocol := range strings.SplitSeq(line, ",") {
			if protocol = strings.TrimSpace(protocol); protocol == wire.SessionJSON || protocol == wire.SessionCBOR || protocol == wire.SessionParts {
				return protocol, nil
			}
		}
	}
	return "", problem.Invalid(headerSubprotocol, "%s: want %s or %s", headerSubprotocol, wire.SessionJSON, wire.SessionCBOR)
}

// upgrader answers the handshake. It accepts every Origin, because the gate has checked
// it, and writes no errors, because they are answered as problems like those of any
// request.
var upgrader = websocket.Upgrader{
	HandshakeTimeout: 10 * time.Second,
	WriteBufferSize:  idleBuffer,
	WriteBufferPool:  &upgradeBuffers,
	CheckOrigin:      func(*http.Request) bool { return true },
	Error:            func(http.ResponseWriter, *http.Request, int, error) {},
}

// upgradeBuffers is for the few frames that the library writes itself.
var upgradeBuffers sync.Pool

// burstHijacker is a ResponseWriter whose hijacked connection is a conns.Burst, which the
// library reads through input.
type burstHijacker struct {
	http.ResponseWriter
	input *bufio.Reader
}

func (b *burstHijacker) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, rw, err := http.NewResponseController(b.ResponseWriter).Hijack()
	if err != nil || rw.Reader.Buffered() > 0 { // the library refuses data before the handshake
		return conn, rw, err
	}
	burst := &conns.Burst{Conn: conn}
	b.input = bufio.NewReaderSize(burst, idleBuffer)
	return burst, bufio.NewReadWriter(b.input, rw.Writer), nil
}

// openSession upgrades the connection and starts the session.
func (s *Server) openSession(r *exchange.Request, protocol string) error {
	h := http.Header{
		http.CanonicalHeaderKey(headerSubprotocol): {protocol},

		wire.HeaderNode:      r.Header[wire.HeaderNode],
		wire.HeaderRequestID: r.Header[wire.HeaderRequestID],
	}
	hijacker := &burstHijacker{ResponseWriter: r.Writer}
	ws, err := upgrader.Upgrade(hijacker, r.HTTP, h)
	if refusal := new(websocket.HandshakeError); errors.As(err, refusal) {
		return problem.Invalid(headerUpgrade, "%s: %v", headerUpgrade, *refusal)
	}
	if err != nil {
		s.LeavePool(s.poolFor(r.Caller), r.Caller) // the connection is gone, so an error could not be answered
		return nil
	}
	format := jsonFrames
	if protocol == wire.SessionCBOR {
		format = cborFrames
	}
	c := newSession(s, format)
	c.ws, c.conn, c.input = ws, ws.NetConn(), hijacker.input
	c.requestID, c.caller = strings.Clone(r.Header.Get(wire.HeaderRequestID)), r.AuditedCaller()
	c.from = r.Source()
	c.hasParts = protocol == wire.SessionParts
	c.window.required = c.hasParts
	c.isGoSDK = r.HTTP.UserAgent() == goSDKUserAgent
	c.choosesWaits = c.isGoSDK // the Go SDK would mistake an unrequested wait for a slow link
	s.startSession(c)
	return nil
}

// startSession starts the reader and the writer of a session. They return when the
// client disconnects, on an error, or after api.Server.Close.
func (s *Server) startSession(c *session) {
	s.poolFor(c.caller).TrackConnFunc(c.conn, c.dismiss)
	s.Metrics.Sessions.Inc()
	s.leaseOwners.start(s)
	s.behindCheck.start(s)
	c.writer.start()
	c.startReader()
}
