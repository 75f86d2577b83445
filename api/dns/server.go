package dns

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/lib/fdlimit"
	"github.com/rollcall/rollcall/internal/lib/loglimit"
)

const (
	// workers is how many queries are answered at once, for each of UDP and TCP. Further
	// packets wait in the socket's buffer. The server of miekg/dns would begin a goroutine
	// for each.
	workers        = 4
	udpBufferSize  = 1 << 20
	maxConnections = 512
	maxQuerySize   = maxUDPSize
	// tcpTimeout is the time in which a client has to send its next query, or read an answer.
	tcpTimeout     = 30 * time.Second
	listenAttempts = 20
	retryPause     = 50 * time.Millisecond
)

// Server is a DNS server on one UDP and one TCP port of the same number.
type Server struct {
	cfg      Config
	naming   naming
	self     netip.Addr // for the NS record
	source   source
	metrics  *metrics
	logLimit *loglimit.Limiter

	machine      string // tells the clients on loopback from those of other machines
	loopbackSize int    // replaces cfg.UDPSize for them

	recursors   *recursors
	stopLookups context.CancelFunc

	udp       *net.UDPConn
	tcp       *net.TCPListener
	connSlots chan struct{} // one element for each goroutine of a connection
	tcpSlots  chan struct{} // one element for each query over TCP that is being answered

	mu    sync.Mutex             // protects conns
	conns map[net.Conn]time.Time // when each was last used
}

// Listen opens the ports. Queries wait there until Run is called.
func Listen(cfg Config) (*Server, error) {
	if cfg.Addr == "" || cfg.Node == nil && cfg.View == nil {
		return nil, errors.New("the DNS server needs an address and a node")
	}
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	loopbackSize := cmp.Or(cfg.UDPSize, maxUDPSize)
	cfg = cfg.withDefaults()
	tcp, udp, err := openPorts(cfg.Addr)
	if err != nil {
		return nil, fmt.Errorf("dns-addr %s: %w", cfg.Addr, err)
	}
	self := ownAddress(tcp, cfg.Advertise)
	names := newNaming(cfg)
	if cfg.Zone == consulZone && names.implied == wire.DefaultNS && cfg.ConsulNamespace != wire.DefaultNS {
		cfg.Logger.Warn("DNS names without a datacenter, such as web.service.consul, mean the namespace default: "+
			"to make them mean --consul-namespace, set --dns-namespaces without default", "consul_namespace", cfg.ConsulNamespace)
	}
	s := &Server{
		cfg: cfg, naming: names, self: self, machine: machineName(cfg), loopbackSize: loopbackSize,
		source: newSource(cfg, self), metrics: newMetrics(cfg.Registry), logLimit: loglimit.New(time.Minute, 8),
		udp: udp, tcp: tcp, conns: make(map[net.Conn]time.Time),
		connSlots: make(chan struct{}, maxConnections), tcpSlots: make(chan struct{}, workers),
	}
	s.recursors = &recursors{
		logFailure: s.logFailure, lookups: make(map[dns.Question]*lookup),
		exchanges: make(chan struct{}, maxExchanges), waiters: make(chan struct{}, maxWaiters),
	}
	s.recursors.addrs, _ = parseRecursors(cfg.Recursors) // they are valid
	s.recursors.ctx, s.stopLookups = context.WithCancel(context.Background())
	return s, nil
}

func machineName(cfg Config) string {
	if cfg.View != nil {
		return cfg.View.OwnNode()
	}
	name, _ := os.Hostname() // without one, machines merely share their records
	return name
}

// openPorts tries again with port 0, because a port that is free for TCP may be taken for UDP.
func openPorts(addr string) (*net.TCPListener, *net.UDPConn, error) {
	wanted, err := net.ResolveTCPAddr("tcp", addr)
	if err != nil {
		return nil, nil, err
	}
	for attempt := 1; ; attempt++ {
		tcp, err := net.ListenTCP("tcp", wanted)
		if err != nil {
			return nil, nil, err
		}
		udp, err := net.ListenUDP("udp", &net.UDPAddr{IP: wanted.IP, Zone: wanted.Zone, Port: tcp.Addr().(*net.TCPAddr).Port})
		if err == nil {
			tuneSocket(udp)
			return tcp, udp, nil
		}
		_ = tcp.Close()
		if wanted.Port != 0 || attempt == listenAttempts {
			return nil, nil, err
		}
	}
}

// tuneSocket sets options that the server can do without where the system lacks them. A
// socket on all interfaces needs the destination of a query, to answer from that address.
func tuneSocket(udp *net.UDPConn) {
	_ = udp.SetReadBuffer(udpBufferSize)
	if udp.LocalAddr().(*net.UDPAddr).IP.IsUnspecified() {
		_ = ipv4.NewPacketConn(udp).SetControlMessage(ipv4.FlagDst, true)
		_ = ipv6.NewPacketConn(udp).SetControlMessage(ipv6.FlagDst, true)
	}
}

func ownAddress(tcp *net.TCPListener, advertise netip.Addr) netip.Addr {
	for _, addr := range []netip.Addr{tcp.Addr().(*net.TCPAddr).AddrPort().Addr(), advertise} {
		if addr = addr.Unmap(); addr.IsValid() && !addr.IsUnspecified() {
			return addr
		}
	}
	return netip.AddrFrom4([4]byte{127, 0, 0, 1})
}

// Addr returns the host and port on which the server listens.
func (s *Server) Addr() string { return s.tcp.Addr().String() }

// Run answers queries until ctx ends or Close is called. It returns when the ports are
// closed and all its goroutines have ended.
func (s *Server) Run(ctx context.Context) {
	defer context.AfterFunc(ctx, s.Close)()
	var running sync.WaitGroup
	for range workers {
		running.Go(func() { s.serveUDP(&running) })
	}
	s.acceptConnections(&running)
	s.closeConnections()
	running.Wait()
	s.recursors.running.Wait()
}

// Close closes the ports, which ends Run. It may be called without Run, and more than once.
func (s *Server) Close() {
	s.stopLookups()
	_ = s.udp.Close()
	_ = s.tcp.Close()
}

// Only failures are reported, which keeps the list's lock off the path of a query.
var taskUDP = failing.Task{
	Name: "dns", Problem: "cannot read DNS queries", Grace: 5 * time.Second, Expiry: 30 * time.Second,
	Cure: "check the network interface of its --dns-addr and the memory of its machine, and restart the node",
}

func (s *Server) serveUDP(running *sync.WaitGroup) {
	packet := make([]byte, dns.MaxMsgSize)
	for {
		n, session, err := dns.ReadFromSessionUDP(s.udp, packet)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			s.cfg.Failing.Report(taskUDP, err)
			s.logFailure("cannot read a DNS query", err)
			time.Sleep(retryPause)
			continue
		}
		from := s.udpClient(session.RemoteAddr().(*net.UDPAddr).AddrPort().Addr())
		if answer, later := s.answerPacket(packet[:min(n, maxQuerySize)], from); later != nil {
			running.Go(func() { later(func(answer []byte) { s.sendUDP(answer, session) }) })
		} else {
			s.sendUDP(answer, session)
		}
	}
}

func (s *Server) sendUDP(answer []byte, session *dns.SessionUDP) {
	if answer == nil {
		return
	}
	if _, err := dns.WriteToSessionUDP(s.udp, answer, session); err != nil && !errors.Is(err, net.ErrClosed) {
		s.logFailure("cannot send a DNS response", err)
	}
}

func (s *Server) acceptConnections(running *sync.WaitGroup) {
	for {
		conn, err := fdlimit.Accept(s.tcp)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			s.cfg.Failing.Report(failing.Accepting("DNS port"), err)
			s.logFailure("cannot accept a DNS connection", err)
			time.Sleep(retryPause)
			continue
		}
		s.evictIfFull()
		s.connSlots <- struct{}{}
		s.markUsed(conn)
		running.Go(func() {
			s.serveConnection(conn)
			s.forgetConnection(conn)
			<-s.connSlots
		})
	}
}

func (s *Server) serveConnection(conn net.Conn) {
	framed := dns.Conn{Conn: conn}
	send := func(answer []byte) { // with one write, so that answers do not mix
		conn.SetDeadline(time.Now().Add(tcpTimeout))
		if answer == nil {
			conn.Close()
		} else if _, err := framed.Write(answer); err != nil {
			conn.Close()
		}
	}
	var waiting sync.WaitGroup
	defer waiting.Wait()
	packet := make([]byte, maxQuerySize)
	for {
		conn.SetDeadline(time.Now().Add(tcpTimeout))
		n, err := framed.Read(packet)
		if err != nil {
			return
		}
		s.markUsed(conn)
		s.tcpSlots <- struct{}{}
		answer, later := s.answerPacket(packet[:n], tcpClient)
		<-s.tcpSlots
		if later != nil { // the next queries may overtake it (RFC 7766)
			waiting.Go(func() { later(send) })
		} else {
			send(answer)
		}
	}
}

// evictIfFull closes the connection that has been idle longest, so that idle clients cannot
// lock out new ones.
func (s *Server) evictIfFull() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.conns) < maxConnections {
		return
	}
	var oldest net.Conn
	for conn, used := range s.conns {
		if oldest == nil || used.Before(s.conns[oldest]) {
			oldest = conn
		}
	}
	s.metrics.evicted.Inc()
	oldest.Close()
}

func (s *Server) markUsed(conn net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.conns[conn] = time.Now()
	s.metrics.connections.Set(float64(len(s.conns)))
}

func (s *Server) forgetConnection(conn net.Conn) {
	conn.Close()
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, conn)
	s.metrics.connections.Set(float64(len(s.conns)))
}

func (s *Server) closeConnections() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for conn := range s.conns {
		conn.Close()
	}
}

func (s *Server) logFailure(message string, err error) {
	if suppressed, ok := s.logLimit.Allow(message); ok {
		s.cfg.Logger.Warn(message, "error", err, "suppressed", suppressed)
	}
}
