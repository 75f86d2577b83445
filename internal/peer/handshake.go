package peer

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"
)

// Identity names a node.
type Identity struct {
	Node        string `json:"node"`                 // name given by the operator
	Incarnation string `json:"incarnation"`          // created with the data directory, 16 hex digits
	ClusterID   string `json:"cluster_id,omitempty"` // empty until the node belongs to a cluster
}

// ServerID returns the node's id in Raft's configuration, such as "n1/0123456789abcdef".
func (i Identity) ServerID() string { return i.Node + "/" + i.Incarnation }

// NodeOf returns the node id in a server id.
func NodeOf(serverID string) string {
	node, _, _ := strings.Cut(serverID, "/")
	return node
}

// identityMax bounds each part of an identity, in bytes.
const identityMax = 128

func (i Identity) validate() error {
	switch {
	case i.Node == "" || i.Incarnation == "":
		return fmt.Errorf("identity %q is incomplete", i.ServerID())
	case len(i.Node) > identityMax || len(i.Incarnation) > identityMax || len(i.ClusterID) > identityMax:
		return fmt.Errorf("a part of the identity is longer than %d bytes", identityMax)
	}
	return nil
}

// RaftAddress joins a server id and its host:port into an address for Port.RaftLayer:
// "n1/0123456789abcdef@10.0.0.1:7701".
func RaftAddress(serverID, addr string) string { return serverID + "@" + addr }

// SplitRaftAddress is the inverse of RaftAddress; ok is false if addr names no server.
func SplitRaftAddress(raftAddr string) (serverID, addr string, ok bool) {
	serverID, addr, ok = strings.Cut(raftAddr, "@")
	return serverID, addr, ok && serverID != "" && addr != ""
}

// kind is the purpose of a connection.
type kind byte

const (
	kindRaft   kind = 'R'
	kindCall   kind = 'C'
	kindStream kind = 'S'
)

func (k kind) String() string {
	switch k {
	case kindRaft:
		return "raft"
	case kindCall:
		return "call"
	case kindStream:
		return "stream"
	}
	return fmt.Sprintf("kind %d", byte(k))
}

// Verdicts, which an answer has in the place of a hello's kind.
const (
	verdictAccepted byte = 'A'
	verdictRefused  byte = 'N'
)

const (
	helloMagic   = "rcpp"
	helloVersion = 2 // version 2: results in runs
	helloHeader  = len(helloMagic) + 4
	helloMax     = 4 << 10 // bytes of JSON
)

// errNotPeer is returned if the other side does not use this protocol.
var errNotPeer = errors.New("the other side does not use rollcall's peer protocol")

// versionError is returned for a hello of another version. All versions have the same
// header, so that each side can report the problem.
type versionError struct{ version byte }

func (e versionError) Error() string {
	return fmt.Sprintf("peer protocol version %d is not supported: this node speaks version %d", e.version, helloVersion)
}

// hello is the first message of a connection, from the dialling node.
type hello struct {
	kind kind
	helloBody
}

type helloBody struct {
	From Identity `json:"from"`
	Want string   `json:"want,omitempty"` // expected server id
	Rules
	// A dialler that refuses a certificate sends an answer, which is read as a hello.
	Reason string `json:"reason,omitempty"`
	Fault  fault  `json:"fault,omitempty"`
}

// answer is the accepting node's answer to a hello.
type answer struct {
	accepted bool
	answerBody
}

type answerBody struct {
	From   Identity `json:"from"`
	Reason string   `json:"reason,omitempty"` // why it was refused
	Fault  fault    `json:"fault,omitempty"`  // for the log of the refused node
	Rules
}

func (h hello) append(b []byte) ([]byte, error) {
	return appendGreeting(b, byte(h.kind), h.helloBody)
}

func (a answer) append(b []byte) ([]byte, error) {
	mark := verdictRefused
	if a.accepted {
		mark = verdictAccepted
	}
	return appendGreeting(b, mark, a.answerBody)
}

// appendGreeting encodes a hello or an answer. mark is the kind of the connection or
// the verdict.
func appendGreeting(b []byte, mark byte, body any) ([]byte, error) {
	encoded, err := json.Marshal(body)
	if err != nil {
		return nil, fmt.Errorf("encode hello: %w", err)
	}
	if len(encoded) > helloMax {
		return nil, fmt.Errorf("hello of %d bytes is longer than %d", len(encoded), helloMax)
	}
	b = append(b, helloMagic...)
	b = append(b, helloVersion, mark)
	b = binary.BigEndian.AppendUint16(b, uint16(len(encoded)))
	return append(b, encoded...), nil
}

func readHello(r io.Reader) (hello, error) {
	var h hello
	mark, err := readGreeting(r, &h.helloBody)
	if err != nil {
		return hello{}, err
	}
	h.kind = kind(mark)
	return h, h.From.validate()
}

func readAnswer(r io.Reader) (answer, error) {
	var a answer
	mark, err := readGreeting(r, &a.answerBody)
	if err != nil {
		return answer{}, err
	}
	if mark != verdictAccepted && mark != verdictRefused {
		return answer{}, errNotPeer
	}
	a.accepted = mark == verdictAccepted
	return a, a.From.validate()
}

// readGreeting reads a hello or an answer, and no byte after it.
func readGreeting(r io.Reader, body any) (mark byte, err error) {
	var header [helloHeader]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return 0, fmt.Errorf("read hello: %w", err)
	}
	version, mark := header[4], header[5]
	size := int(binary.BigEndian.Uint16(header[6:]))
	switch {
	case string(header[:4]) != helloMagic:
		return 0, errNotPeer
	case version != helloVersion:
		return 0, versionError{version}
	case size > helloMax:
		return 0, fmt.Errorf("hello of %d bytes is longer than %d", size, helloMax)
	}
	encoded := make([]byte, size)
	if _, err := io.ReadFull(r, encoded); err != nil {
		return 0, fmt.Errorf("read hello: %w", err)
	}
	if err := json.Unmarshal(encoded, body); err != nil {
		return 0, fmt.Errorf("decode hello: %w", err)
	}
	return mark, nil
}

// greetAccepted secures a new connection and answers its hello. The connection that it
// returns has no deadline.
func (p *Port) greetAccepted(raw net.Conn) (net.Conn, hello, error) {
	_ = raw.SetDeadline(time.Now().Add(helloTimeout))
	self := p.identity() // the cluster id must not change between certificate and answer
	conn, err := p.secureAccepted(raw, self)
	if err != nil {
		return nil, hello{}, err
	}
	h, err := p.answerHello(conn, self)
	if err != nil {
		return nil, hello{}, err
	}
	return conn, h, raw.SetDeadline(time.Time{})
}

// answerHello reads the hello of a new connection and answers it.
func (p *Port) answerHello(conn net.Conn, self Identity) (hello, error) {
	h, err := readHello(conn)
	if unknown := (versionError{}); errors.As(err, &unknown) {
		return h, errors.Join(err, p.replyHello(conn, self, "", unknown.Error()))
	}
	if err != nil {
		return h, err
	}
	if err := checkProven(conn, h.From); err != nil {
		p.sendRefusal(conn, self, faultCertificate, err.Error())
		return h, err
	}
	if byte(h.kind) == verdictRefused {
		return h, &faultError{h.Fault, fmt.Errorf("%s refused this node: %s", h.From.ServerID(), h.Reason)}
	}
	p.reportPredecessorDial(conn, h, self)
	reason := p.refusalReason(h, self)
	p.rules.noteRules(h.From, h.Rules)
	p.foreign.note(h.From, self)
	if err := p.replyHello(conn, self, "", reason); err != nil {
		return h, err
	}
	if reason != "" {
		f := cmp.Or(clusterFault(h.From, self), p.rules.fault(h.Rules))
		return h, &faultError{f, fmt.Errorf("refused %s of %s: %s", h.kind, h.From.ServerID(), reason)}
	}
	return h, nil
}

// replyHello accepts a hello, or refuses it if there is a reason.
func (p *Port) replyHello(conn net.Conn, self Identity, f fault, reason string) error {
	a := answer{accepted: reason == "", answerBody: answerBody{From: self, Reason: reason, Fault: f, Rules: p.rules.own()}}
	encoded, err := a.append(nil)
	if err != nil {
		return err
	}
	_, err = conn.Write(encoded)
	return err
}

// refusalReason returns why a hello is refused, "" if it is accepted.
func (p *Port) refusalReason(h hello, self Identity) string {
	if h.Want != "" && h.Want != self.ServerID() {
		return fmt.Sprintf("you expect %s, but this is %s", h.Want, self.ServerID())
	}
	if reason := clusterMismatch(h.kind, h.From, self); reason != "" {
		return reason
	}
	if reason := p.rules.mismatch(self, h.From, h.Rules); reason != "" {
		return reason
	}
	switch h.kind {
	case kindRaft:
		return p.raft.refusalReason()
	case kindStream:
		if p.streamHandler() == nil {
			return "this node does not accept streams yet"
		}
	case kindCall:
	default:
		return fmt.Sprintf("%s of connection is not known here", h.kind)
	}
	return ""
}

// clusterMismatch returns why two nodes must not have a connection of that kind, "" if
// they may. Nodes of different clusters must not be connected. A node without a cluster
// may only make and answer calls.
func clusterMismatch(k kind, from, self Identity) string {
	switch {
	case from.ClusterID == self.ClusterID && self.ClusterID != "":
		return ""
	case from.ClusterID != "" && self.ClusterID != "":
		return fmt.Sprintf("%s belongs to cluster %s, but %s to cluster %s",
			from.ServerID(), from.ClusterID, self.ServerID(), self.ClusterID)
	case k == kindCall:
		return ""
	case self.ClusterID == "":
		return fmt.Sprintf("%s belongs to no cluster yet", self.ServerID())
	}
	return fmt.Sprintf("you (%s) belong to no cluster yet", from.ServerID())
}

// dial connects to a node and exchanges hellos. The connection is closed with the port,
// and has no deadline.
//
// It never falls back from TLS to plain text, which anybody on the path could provoke. In
// secret.Permit it repeats a hello over TLS if HandlePredecessorDial needs the proof.
func (p *Port) dial(ctx context.Context, k kind, addr, want string) (net.Conn, Identity, error) {
	h := hello{kind: k, helloBody: helloBody{From: p.identity(), Want: want, Rules: p.rules.own()}}
	secure := p.peers != nil && !p.mode.SendsPlain()
	conn, from, err := p.dialOnce(ctx, addr, h, secure)
	if p.peers != nil && !secure && isRefusedBySuccessor(h, err) {
		return p.dialOnce(ctx, addr, h, true)
	}
	return conn, from, err
}

func (p *Port) dialOnce(ctx context.Context, addr string, h hello, secure bool) (net.Conn, Identity, error) {
	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	defer context.AfterFunc(p.ctx, cancel)()
	raw, err := p.network.Dial(ctx, addr)
	if err != nil {
		return nil, Identity{}, fmt.Errorf("dial %s: %w", addr, err)
	}
	owned, ok := p.conns.add(raw)
	if !ok {
		return nil, Identity{}, ErrClosed
	}
	conn, from, err := p.sayHello(ctx, owned, addr, h, secure)
	if err != nil {
		_ = owned.Close()
		p.logFault(addr, err)
		return nil, Identity{}, err
	}
	return conn, from, nil
}

// sayHello secures a dialled connection, sends a hello and checks the answer.
func (p *Port) sayHello(ctx context.Context, raw net.Conn, addr string, h hello, secure bool) (net.Conn, Identity, error) {
	bound := bindConn(ctx, raw)
	var a answer
	conn, err := p.secureDialled(raw, h.From, secure)
	if err == nil {
		a, err = exchangeHello(conn, h)
	}
	if err == nil {
		err = checkProven(conn, a.From)
	}
	if cause := bound.release(); cause != nil {
		err = cause
	}
	if err != nil {
		return nil, Identity{}, fmt.Errorf("send hello to %s: %w", addr, err)
	}
	p.rules.noteRules(a.From, a.Rules)
	p.foreign.note(a.From, h.From)
	if err := p.checkAnswer(a, h, addr); err != nil {
		return nil, Identity{}, &faultError{cmp.Or(a.Fault, clusterFault(h.From, a.From), p.rules.fault(a.Rules)), err}
	}
	return conn, a.From, nil
}

func exchangeHello(conn net.Conn, h hello) (answer, error) {
	encoded, err := h.append(nil)
	if err != nil {
		return answer{}, err
	}
	if _, err := conn.Write(encoded); err != nil {
		return answer{}, err
	}
	return readAnswer(conn)
}

// checkAnswer returns an error unless the expected node has accepted the hello.
func (p *Port) checkAnswer(a answer, h hello, addr string) error {
	reason := a.Reason
	if a.accepted {
		reason = clusterMismatch(h.kind, h.From, a.From)
		if reason == "" {
			reason = p.rules.mismatch(h.From, a.From, a.Rules)
		}
		if h.Want != "" && h.Want != a.From.ServerID() {
			reason = fmt.Sprintf("%s was expected there", h.Want)
		}
		if reason == "" {
			return nil
		}
	}
	return &RefusedError{Addr: addr, By: a.From, Reason: reason}
}

// boundConn is a connection whose reads and writes fail when a context ends.
type boundConn struct {
	ctx  context.Context
	conn net.Conn
	stop func() bool
}

func bindConn(ctx context.Context, conn net.Conn) boundConn {
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	return boundConn{ctx: ctx, conn: conn, stop: stop}
}

// release separates the connection from the context and removes the deadline. It
// returns an error if the context has ended.
func (b boundConn) release() error {
	if !b.stop() {
		return context.Cause(b.ctx)
	}
	return b.conn.SetDeadline(time.Time{})
}
