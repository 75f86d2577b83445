package gossip

import (
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/rollcall/rollcall/internal/lib/connlimit"
)

// The byte with the version of memberlist's encryption follows these headers.
const (
	labelHeader  = 2 + len(Label) // of packets, and of streams from the dialler
	streamHeader = 1 + 4          // type and length
)

var errOldEncryption = errors.New("the message has encryption version 0, which no node sends")

// Limits on incoming streams. memberlist authenticates a stream only after reading all of it,
// up to 20 MiB, and accepts any number of them.
const (
	maxStreams          = 96 // memberlist refuses everybody at 128 concurrent state exchanges
	maxStreamsPerSource = 32
	maxStreamBytes      = 1 << 20 // the state of over 1,000 nodes with the largest metadata
)

// guard is a transport that limits incoming streams and drops messages of encryption version 0.
// memberlist 0.7.0 does not authenticate the version. If that byte of a valid message is changed
// from 1 to 0, it removes padding that is not there, and can panic.
type guard struct {
	memberlist.NodeAwareTransport
	checkVersion bool // only on nodes that accept no plain text, since a plain ping begins with 0, too
	pool         *connlimit.Pool
	onEvict      func(net.Addr)
	packets      chan *memberlist.Packet
	streams      chan net.Conn

	closing    chan struct{} // closed when Shutdown begins: arrivals are discarded
	closed     chan struct{} // closed when the transport underneath has stopped
	stopOnce   sync.Once
	forwarding sync.WaitGroup
}

// createGuarded is memberlist.Create with a guard around the transport, which may
// be nil for UDP and TCP.
func createGuarded(mc *memberlist.Config, transport memberlist.NodeAwareTransport, onEvict func(net.Addr)) (list *memberlist.Memberlist, err error) {
	if transport == nil {
		if transport, err = listenNetwork(mc); err != nil {
			return nil, err
		}
	}
	g := &guard{
		NodeAwareTransport: transport,
		checkVersion:       mc.EncryptionEnabled() && mc.GossipVerifyIncoming,
		pool:               connlimit.New(maxStreams, maxStreamsPerSource),
		onEvict:            onEvict,
		packets:            make(chan *memberlist.Packet),
		streams:            make(chan net.Conn),
		closing:            make(chan struct{}),
		closed:             make(chan struct{}),
	}
	mc.Transport = g
	g.forwarding.Go(g.forwardPackets)
	g.forwarding.Go(g.forwardStreams)
	if list, err = memberlist.Create(mc); err != nil {
		return nil, errors.Join(err, g.Shutdown())
	}
	return list, nil
}

// listenNetwork binds UDP and TCP. With port 0 it makes several attempts, since the port
// that the system chooses for TCP may be in use for UDP.
func listenNetwork(mc *memberlist.Config) (*memberlist.NetTransport, error) {
	for attempt := 1; ; attempt++ {
		transport, err := memberlist.NewNetTransport(&memberlist.NetTransportConfig{
			BindAddrs: []string{mc.BindAddr}, BindPort: mc.BindPort, Logger: mc.Logger, MetricLabels: mc.MetricLabels,
		})
		switch {
		case err == nil && mc.BindPort == 0:
			mc.BindPort = transport.GetAutoBindPort()
			mc.AdvertisePort = mc.BindPort
			return transport, nil
		case err == nil:
			return transport, nil
		case mc.BindPort != 0 || attempt == 10:
			return nil, fmt.Errorf("listen: %w", err)
		}
	}
}

func (g *guard) forwardPackets() {
	for {
		select {
		case p := <-g.NodeAwareTransport.PacketCh():
			if g.checkVersion && len(p.Buf) > labelHeader && p.Buf[labelHeader] == 0 {
				continue
			}
			select {
			case g.packets <- p:
			case <-g.closing:
			}
		case <-g.closed:
			return
		}
	}
}

func (g *guard) forwardStreams() {
	for {
		select {
		case conn := <-g.NodeAwareTransport.StreamCh():
			conn = g.admitStream(conn)
			select {
			case g.streams <- conn:
			case <-g.closing:
				conn.Close()
			}
		case <-g.closed:
			return
		}
	}
}

func (g *guard) admitStream(conn net.Conn) net.Conn {
	admitted, evicted := g.pool.Admit(conn)
	if evicted != nil {
		g.onEvict(evicted)
	}
	return g.guardVersion(cappedConn{admitted, io.LimitReader(admitted, maxStreamBytes)}, labelHeader+streamHeader)
}

func (g *guard) guardVersion(conn net.Conn, versionAt int) net.Conn {
	if !g.checkVersion {
		return conn
	}
	return &guardedConn{Conn: conn, versionAt: versionAt}
}

// PacketCh implements memberlist.Transport.
func (g *guard) PacketCh() <-chan *memberlist.Packet { return g.packets }

// StreamCh implements memberlist.Transport.
func (g *guard) StreamCh() <-chan net.Conn { return g.streams }

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (g *guard) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	conn, err := g.NodeAwareTransport.DialAddressTimeout(a, timeout)
	if err != nil {
		return nil, err
	}
	return g.guardVersion(conn, streamHeader), nil
}

// Shutdown implements memberlist.Transport. The transport underneath stops only while its
// channels are read.
func (g *guard) Shutdown() (err error) {
	g.stopOnce.Do(func() {
		close(g.closing)
		err = g.NodeAwareTransport.Shutdown()
		close(g.closed)
		g.forwarding.Wait()
	})
	return err
}

// cappedConn is a stream whose input ends after maxStreamBytes.
type cappedConn struct {
	net.Conn
	input io.Reader
}

func (c cappedConn) Read(b []byte) (int, error) { return c.input.Read(b) }

// guardedConn closes a stream of version 0. A stream has one message in each direction.
type guardedConn struct {
	net.Conn
	versionAt int // counted from the next byte; negative when the version has been read
}

func (c *guardedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.versionAt < 0 {
		return n, err
	}
	if c.versionAt < n && b[c.versionAt] == 0 {
		_ = c.Close()
		return 0, errOldEncryption
	}
	c.versionAt -= n
	return n, err
}
