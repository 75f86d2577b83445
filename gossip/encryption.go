package gossip

import (
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/rollcall/rollcall/internal/lib/loglimit"
)

// Encryption configures AES-GCM for all packets and streams. Without keys, gossip is
// plain text.
type Encryption struct {
	// Keys returns keys of 32 bytes. The first one encrypts, and all decrypt. It is a
	// function, so that printing a Config shows no key. It may be nil.
	Keys func() [][]byte
	// AcceptPlain accepts plain text as well, while a cluster is being secured.
	AcceptPlain bool
	// SendPlain sends plain text, while some nodes have no key.
	SendPlain bool
}

func (e Encryption) configure(mc *memberlist.Config) (err error) {
	if e.Keys == nil {
		return nil
	}
	keys := e.Keys()
	if len(keys) == 0 {
		return nil
	}
	if mc.Keyring, err = memberlist.NewKeyring(keys, keys[0]); err != nil {
		return fmt.Errorf("gossip key: %w", err)
	}
	mc.GossipVerifyIncoming, mc.GossipVerifyOutgoing = !e.AcceptPlain, !e.SendPlain
	return nil
}

// The warnings about nodes that cannot read each other's gossip.
const (
	warnOtherSecret = "cannot gossip with a node that has another secret; give all nodes the same --secret-file, and add a new secret on all nodes before it becomes the first"
	warnPeerPlain   = "cannot gossip with a node that has no secret, or is in --secret-mode permit; give it the cluster's --secret-file and this node's --secret-mode"
	warnNoSecret    = "another node encrypts its gossip, but this node has no secret; start this node with the cluster's --secret-file"
	warnPermit      = "another node requires encrypted gossip, but this node is in --secret-mode permit; start this node with --secret-mode prefer or require"
)

// maxMismatchLines is how many of these warnings are logged per warnInterval in all. The
// limit for each host is not enough, since the sender of a packet can be forged.
const maxMismatchLines = 32

// mismatchLog replaces memberlist's errors about encryption, of which there is one for
// each packet, by a few warnings that say what to do.
type mismatchLog struct {
	logger  *slog.Logger
	hasKeys bool
	hosts   *loglimit.Limiter

	mu    sync.Mutex // guards the count of lines
	since time.Time
	lines int
}

func newMismatchLog(logger *slog.Logger, hasKeys bool) *mismatchLog {
	return &mismatchLog{logger: logger, hasKeys: hasKeys, hosts: loglimit.New(warnInterval, maxWarnSubjects)}
}

// warningFor returns the warning for an error of memberlist, or "" if the error is not
// about encryption. memberlist's errors have no types. "remote error" is the other node's.
func (l *mismatchLog) warningFor(text string) string {
	has := func(part string) bool { return strings.Contains(text, part) }
	// An encrypted packet that is read as plain text begins like an indirect ping.
	undecrypted := has("Failed to decode indirect ping request")
	switch {
	case has("no installed keys could decrypt"), undecrypted && l.hasKeys:
		return warnOtherSecret
	case has("remote error: encryption is configured but"):
		return warnPermit
	case has("remote error: remote state is encrypted"), has("remote state is not encrypted"), has("Decrypt packet failed"):
		return warnPeerPlain
	case has("encryption is not configured"), undecrypted:
		return warnNoSecret
	}
	return ""
}

// explainError reports whether an error from the node at addr is about encryption, and
// then logs its warning.
func (l *mismatchLog) explainError(addr, text string) bool {
	warning := l.warningFor(text)
	if warning == "" {
		return false
	}
	host, _, err := net.SplitHostPort(addr) // each stream comes from another port
	if err != nil {
		host = addr
	}
	if suppressed, ok := l.hosts.Allow(host + " " + warning); ok && l.allowLine() {
		l.logger.Warn(warning, "peer", addr, "suppressed", suppressed)
	}
	return true
}

// explainLine is explainError for a line of memberlist's log, which names the other node
// by address, by member name, or not at all.
func (l *mismatchLog) explainLine(line string) bool {
	if strings.HasPrefix(line, "[DEBUG]") {
		return false // a failed join, which the joiner reports with its address
	}
	from := "unknown"
	if i := strings.LastIndex(line, " from="); i >= 0 {
		from = line[i+len(" from="):]
	} else if _, rest, ok := strings.Cut(line, "Push/Pull with "); ok {
		from, _, _ = strings.Cut(rest, " ")
	}
	return l.explainError(from, line)
}

func (l *mismatchLog) allowLine() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.since) >= warnInterval {
		l.since, l.lines = time.Now(), 0
	}
	l.lines++
	return l.lines <= maxMismatchLines
}
