package peer

import (
	"errors"
	"net"
	"time"

	"github.com/rollcall/rollcall/internal/secret"
)

// fault is a cause of failed connections that lasts until an operator acts. A refusal
// carries it, so that both nodes log it.
type fault string

const (
	faultOtherSecret  fault = "other_secret"
	faultOtherCluster fault = "other_cluster"
	faultOldVersion   fault = "old_version"
	faultClock        fault = "clock"
	faultCertificate  fault = "certificate"
	faultHandshake    fault = "handshake"
	faultPeerPlain    fault = "peer_plain" // the other node uses plain text
	faultNoSecret     fault = "no_secret"  // the node that logs it uses plain text
	faultPermit       fault = "permit"     // the same, although it has a secret
)

var faultMessages = map[fault]string{
	faultOtherSecret:  "a peer has another secret; give all nodes the same --secret-file, and add a new secret on all nodes before it becomes the first",
	faultOtherCluster: "a peer belongs to another cluster; check --join and --data-dir of both nodes",
	faultOldVersion:   "a peer runs a version that is too old for a rolling upgrade; stop all nodes that run it, then start them with this version",
	faultClock:        "the clocks of this node and a peer differ by more than a day, so a certificate is invalid; set the clocks of both machines",
	faultCertificate:  "a certificate does not name the node that presented it; check that --raft-addr and --advertise lead to the peer ports",
	faultHandshake:    "a peer broke off the TLS handshake; unless it was stopping, it has no secret: upgrade it and give it the cluster's --secret-file",
	faultPeerPlain:    "a peer has no secret, or is in --secret-mode permit; give it the cluster's --secret-file and this node's --secret-mode",
	faultNoSecret:     "a peer uses TLS, but this node has no secret; start this node with the cluster's --secret-file",
	faultPermit:       "a peer requires TLS, but this node is in --secret-mode permit; start this node with --secret-mode prefer or require",
}

// A fault is logged once per warnInterval for each host.
const (
	warnInterval    = time.Minute
	maxWarnSubjects = 1024
)

// faultError is an error with the fault that caused it. Its fault may be empty or unknown.
type faultError struct {
	fault fault
	err   error
}

func (e *faultError) Error() string { return e.err.Error() }
func (e *faultError) Unwrap() error { return e.err }

// certificateFault returns the fault for an error of secret.Peers.Verify.
func certificateFault(err error) fault {
	switch {
	case errors.Is(err, secret.ErrOtherSecret):
		return faultOtherSecret
	case errors.Is(err, secret.ErrClock):
		return faultClock
	}
	return faultCertificate
}

// clusterFault returns faultOtherCluster for nodes of two clusters, and otherwise "".
func clusterFault(a, b Identity) fault {
	if a.ClusterID != b.ClusterID && a.ClusterID != "" && b.ClusterID != "" {
		return faultOtherCluster
	}
	return ""
}

// logFault logs a warning if a known fault has caused err.
func (p *Port) logFault(addr string, err error) {
	cause, ok := errors.AsType[*faultError](err)
	if !ok || p.ctx.Err() != nil {
		return
	}
	f := cause.fault
	if f == faultNoSecret && p.peers != nil {
		f = faultPermit
	}
	if message, known := faultMessages[f]; known {
		p.warnAbout(addr, message, "error", err)
	}
}

// warnAbout logs a warning about the peer at addr, unless it was logged recently.
func (p *Port) warnAbout(addr, message string, args ...any) {
	host, _, _ := net.SplitHostPort(addr) // each connection comes from another port
	if suppressed, ok := p.warn.Allow(host + " " + message); ok {
		p.log.Warn(message, append(args, "peer", addr, "suppressed", suppressed)...)
	}
}
