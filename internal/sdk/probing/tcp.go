package probing

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"time"
)

// TCP probes a port. Its method Check is a Probe.
type TCP struct {
	Addr    string        // host:port
	Timeout time.Duration // 0 is no limit but that of the context
	// TLS, if set, makes the probe complete a handshake. ServerName defaults to the host of Addr.
	TLS *tls.Config
	// Dial opens the connection. The default is a net.Dialer.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
}

// Check succeeds if Addr accepts a connection.
func (p TCP) Check(ctx context.Context) error {
	if p.Timeout != 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, p.Timeout)
		defer cancel()
	}
	if p.Dial == nil {
		p.Dial = (&net.Dialer{KeepAlive: -1}).DialContext
	}
	conn, err := p.Dial(ctx, "tcp", p.Addr)
	if err != nil {
		return fmt.Errorf("probe tcp %s: %w", p.Addr, err)
	}
	if p.TLS == nil {
		return conn.Close()
	}
	config := p.TLS.Clone()
	if config.ServerName == "" {
		config.ServerName, _, _ = net.SplitHostPort(p.Addr)
	}
	secure := tls.Client(conn, config)
	defer net.Conn(secure).Close()
	if err := secure.HandshakeContext(ctx); err != nil {
		return fmt.Errorf("probe tcp %s: %w", p.Addr, err)
	}
	return nil
}
