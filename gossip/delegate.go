package gossip

import (
	"bytes"
	"context"
	"log"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/rollcall/rollcall/internal/lib/loglimit"
)

// delegate receives memberlist's callbacks: it returns this node's metadata, and
// records what memberlist reports about other processes. memberlist holds its own lock
// during the calls, so a delegate must never call memberlist.
type delegate struct {
	self        string // memberlist name of this process
	encodedMeta func() []byte
	table       *processTable
	logger      *slog.Logger
	warn        *loglimit.Limiter
}

// NodeMeta implements memberlist.Delegate.
func (d *delegate) NodeMeta(limit int) []byte { return d.encodedMeta() }

// GetBroadcasts implements memberlist.Delegate.
func (d *delegate) GetBroadcasts(overhead, limit int) [][]byte { return nil }

// LocalState implements memberlist.Delegate.
func (d *delegate) LocalState(join bool) []byte { return nil }

// MergeRemoteState implements memberlist.Delegate.
func (d *delegate) MergeRemoteState(buf []byte, join bool) {}

// NotifyJoin implements memberlist.EventDelegate.
func (d *delegate) NotifyJoin(n *memberlist.Node) { d.updateMember(n) }

// NotifyUpdate implements memberlist.EventDelegate.
func (d *delegate) NotifyUpdate(n *memberlist.Node) { d.updateMember(n) }

// NotifyLeave implements memberlist.EventDelegate. memberlist does not tell here
// whether the process has left or died (Node.State is not kept). So a process that
// leaves announces it first, in a goodbye message and in its metadata.
func (d *delegate) NotifyLeave(n *memberlist.Node) {
	if n.Name == d.self {
		return
	}
	if m, err := decodeMeta(n.Meta); err == nil && m.Leaving {
		d.table.recordLeft(n.Name)
		return
	}
	d.table.setStatus(n.Name, StatusDead)
}

// NotifyAlive implements memberlist.AliveDelegate. memberlist calls it for every
// message that says that a process is alive, and so for every refutation of a
// suspicion. If the message is an old one, the next probe raises the suspicion again.
func (d *delegate) NotifyAlive(n *memberlist.Node) error {
	d.table.clearSuspicion(n.Name)
	return nil
}

// updateMember records what a process tells about itself. It ignores processes with
// invalid metadata.
func (d *delegate) updateMember(n *memberlist.Node) {
	if n.Name == d.self {
		return
	}
	m, err := decodeMeta(n.Meta)
	if err != nil {
		if _, ok := d.warn.Allow("meta"); ok {
			d.logger.Warn("ignored a member with invalid metadata; it may run another version of rollcall or another program",
				"member", n.Name, "addr", n.Address(), "error", err)
		}
		return
	}
	d.table.recordAlive(n.Name, n.Address(), m)
}

// recordSuspicion reads from a line of memberlist's log that a probe by this node has
// failed, and records the process as suspect. memberlist reports a suspicion nowhere
// else: neither in Members nor by an event.
func (d *delegate) recordSuspicion(line string) {
	const before, after = "memberlist: Suspect ", " has failed, no acks received"
	_, rest, ok := strings.Cut(line, before)
	if !ok {
		return
	}
	if name, _, ok := strings.Cut(rest, after); ok {
		d.table.setStatus(name, StatusSuspect)
	}
}

// goodbyePrefix begins the message with which a process tells another one that it is
// leaving. Its memberlist name follows.
var goodbyePrefix = []byte("bye ")

// sendGoodbyes tells each live process that this one is leaving. memberlist itself
// announces a departure to members that it picks at random. If some of them are dead, a
// live member may learn of the departure before it gets the metadata that explains it,
// or not at all.
func (g *Gossip) sendGoodbyes() {
	message := append(goodbyePrefix[:len(goodbyePrefix):len(goodbyePrefix)], g.name...)
	// Memberlist.Members would return nodes that memberlist keeps writing to.
	for name, addr := range g.table.goodbyeAddrs() {
		if err := g.list.SendToAddress(memberlist.Address{Addr: addr, Name: name}, message); err != nil {
			g.config.Logger.Warn("cannot tell a member that this node is leaving", "member", name, "error", err)
		}
	}
}

// NotifyMsg implements memberlist.Delegate. Goodbyes are the only messages.
func (d *delegate) NotifyMsg(message []byte) {
	if name, ok := bytes.CutPrefix(message, goodbyePrefix); ok && string(name) != d.self {
		d.table.recordLeft(string(name))
	}
}

// logAdapter turns the lines of memberlist's log ("[WARN] memberlist: …") into slog
// records.
type logAdapter struct {
	acceptLogged atomic.Int64 // Unix time of the last logged failure of Accept

	logger  *slog.Logger
	observe func(line string) (handled bool) // is called with every line first; may be nil
}

// newLogAdapter returns a *log.Logger that writes to logger the lines that observe has not
// handled.
func newLogAdapter(logger *slog.Logger, observe func(line string) (handled bool)) *log.Logger {
	return log.New(&logAdapter{logger: logger, observe: observe}, "", 0)
}

var levels = []struct {
	prefix []byte
	level  slog.Level
}{
	{[]byte("[DEBUG] "), slog.LevelDebug},
	{[]byte("[INFO] "), slog.LevelInfo},
	{[]byte("[WARN] "), slog.LevelWarn},
	{[]byte("[ERR] "), slog.LevelError},
}

// loweredMessages are parts of messages that memberlist logs as errors although they
// report something normal: a connection or a packet that is not from a node, such as the
// port check of a load balancer, and a node that does not answer.
var loweredMessages = []struct {
	part  string
	level slog.Level
}{
	{"failed to receive and remove the stream label header", slog.LevelDebug},
	{`discarding stream with unacceptable label ""`, slog.LevelDebug},
	{`discarding packet with unacceptable label ""`, slog.LevelDebug},
	{"missing message type byte", slog.LevelDebug},
	{"UDP packet too short", slog.LevelDebug},
	{"failed to receive: ", slog.LevelDebug},
	{"Failed to send error: ", slog.LevelDebug},
	{"Remote node state size is", slog.LevelDebug},
	{"Failed fallback TCP ping", slog.LevelWarn},
	{"Push/Pull with ", slog.LevelWarn},
	{"Failed to read remote state", slog.LevelWarn},
	{"Failed to push local state", slog.LevelWarn},
	{"Failed to send ", slog.LevelWarn},
}

// lowerLevel returns the level at which a message of memberlist is logged.
func lowerLevel(level slog.Level, line string) slog.Level {
	for _, l := range loweredMessages {
		if strings.Contains(line, l.part) {
			return min(level, l.level)
		}
	}
	return level
}

// Write implements io.Writer. log.Logger calls it with one line at a time.
func (a *logAdapter) Write(line []byte) (int, error) {
	n := len(line)
	line = bytes.TrimRight(line, "\n")
	if a.observe != nil && a.observe(string(line)) {
		return n, nil
	}
	level := slog.LevelInfo
	for _, l := range levels {
		if rest, ok := bytes.CutPrefix(line, l.prefix); ok {
			level, line = l.level, rest
			break
		}
	}
	line = bytes.TrimPrefix(line, []byte("memberlist: "))
	if bytes.HasPrefix(line, []byte("Error accepting")) { // repeated for as long as no file descriptor is free
		if time.Since(time.Unix(a.acceptLogged.Load(), 0)) < warnInterval {
			return n, nil
		}
		a.acceptLogged.Store(time.Now().Unix())
	}
	a.logger.Log(context.Background(), lowerLevel(level, string(line)), string(line))
	return n, nil
}
