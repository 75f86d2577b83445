package peer

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/rollcall/rollcall/internal/secret"
)

// tlsRecordStart begins every TLS connection: a handshake record of version 3.x.
const tlsRecordStart = "\x16\x03"

// secureConn is a TLS connection whose other end has proved its identity.
type secureConn struct {
	*tls.Conn
	proven Identity
}

// Close closes the connection underneath. tls.Conn.Close would first write an alert, and
// wait up to 5 s for a peer that does not read. Frames and Raft's messages have lengths,
// so the other end notices a truncated one without the alert.
func (c *secureConn) Close() error { return c.NetConn().Close() }

// peekedConn returns the bytes that were read ahead before the rest of a connection.
type peekedConn struct {
	net.Conn
	peeked []byte
}

func (c *peekedConn) Read(b []byte) (int, error) {
	if len(c.peeked) == 0 {
		return c.Conn.Read(b)
	}
	n := copy(b, c.peeked)
	c.peeked = c.peeked[n:]
	return n, nil
}

// secureAccepted returns the connection from which the hello is read: TLS or plain text,
// as the dialler has chosen and the mode allows. It decodes nothing of a refused dialler.
func (p *Port) secureAccepted(raw net.Conn, self Identity) (net.Conn, error) {
	conn := &peekedConn{Conn: raw, peeked: make([]byte, len(helloMagic))}
	if _, err := io.ReadFull(raw, conn.peeked); err != nil {
		return nil, fmt.Errorf("read hello: %w", err)
	}
	isTLS := string(conn.peeked[:len(tlsRecordStart)]) == tlsRecordStart
	switch {
	case isTLS && p.peers != nil:
		secured, err := p.handshakeTLS(conn, tls.Server, self)
		if errors.As(err, new(*faultError)) {
			awaitHangUp(raw)
		}
		return secured, err
	case isTLS:
		p.sendRefusal(raw, self, faultPeerPlain, self.Node+" has no secret")
		awaitHangUp(raw)
		return nil, &faultError{faultNoSecret, errors.New("the other side began a TLS handshake")}
	case string(conn.peeked) != helloMagic:
		return nil, errNotPeer
	case p.peers != nil && !p.mode.AcceptsPlain():
		p.sendRefusal(raw, self, faultNoSecret,
			self.Node+" requires TLS: start your node with the cluster's --secret-file, and --secret-mode prefer or require")
		awaitHangUp(raw)
		return nil, &faultError{faultPeerPlain, errors.New("the other side sent a hello in plain text")}
	}
	return conn, nil
}

// secureDialled returns the connection on which the hello is sent.
func (p *Port) secureDialled(raw net.Conn, self Identity, secure bool) (net.Conn, error) {
	if !secure {
		return raw, nil
	}
	conn, err := p.handshakeTLS(raw, tls.Client, self)
	if record, ok := errors.AsType[tls.RecordHeaderError](err); ok && string(record.RecordHeader[:len(helloMagic)]) == helloMagic {
		return nil, &faultError{faultPeerPlain, errors.New("the other side responded in plain text")}
	}
	if err != nil && !errors.As(err, new(*faultError)) {
		// Versions without TLS hang up without an answer.
		return nil, &faultError{faultHandshake, err}
	}
	return conn, err
}

// handshakeTLS runs one side of the handshake and verifies the other side's certificate.
//
// crypto/tls checks that the other side has the key of its certificate. The certificate
// is verified after the handshake, before anything is read, because a handshake that fails
// can say no more than "bad certificate". This way both nodes can log the cause.
func (p *Port) handshakeTLS(raw net.Conn, side func(net.Conn, *tls.Config) *tls.Conn, self Identity) (net.Conn, error) {
	certificate, err := p.peers.Certificate(secret.PeerName(self), p.wallClock())
	if err != nil {
		return nil, err
	}
	conn := side(raw, &tls.Config{
		MinVersion:                  tls.VersionTLS13,
		Certificates:                []tls.Certificate{*certificate},
		ClientAuth:                  tls.RequireAnyClientCert, // verified below
		InsecureSkipVerify:          true,                     // verified below
		SessionTicketsDisabled:      true,
		DynamicRecordSizingDisabled: true, // a message is of use only when it is complete
	})
	if err := conn.Handshake(); err != nil {
		return nil, fmt.Errorf("TLS handshake: %w", err)
	}
	name, err := p.peers.Verify(conn.ConnectionState().PeerCertificates, p.wallClock())
	if err != nil {
		f := certificateFault(err)
		p.sendRefusal(conn, self, f, err.Error())
		return nil, &faultError{f, err}
	}
	return &secureConn{Conn: conn, proven: Identity(name)}, nil
}

// checkProven returns an error if conn has a certificate that names another identity
// than its hello or answer does.
func checkProven(conn net.Conn, claimed Identity) error {
	secured, ok := conn.(*secureConn)
	if !ok || secured.proven == claimed {
		return nil
	}
	return &faultError{faultCertificate, fmt.Errorf("the certificate names %s of cluster %q, but the hello %s of cluster %q",
		secured.proven.ServerID(), secured.proven.ClusterID, claimed.ServerID(), claimed.ClusterID)}
}

// sendRefusal tells the other side why the connection ends, and which fault to log.
func (p *Port) sendRefusal(conn net.Conn, self Identity, f fault, reason string) {
	_ = p.replyHello(conn, self, f, reason) // this side logs the fault in any case
}

// awaitHangUp discards what a refused dialler has sent, until it hangs up or the deadline
// of the hello has passed. Closing with unread data would reset the connection, and the
// refusal could get lost.
func awaitHangUp(conn net.Conn) { _, _ = io.CopyN(io.Discard, conn, 2*helloMax) }
