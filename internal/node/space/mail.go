package space

import (
	"maps"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// Every node stores all mail, so the smallest voter's disk limits it. Followers report the capacity of
// their disks, and the leader responds with the tightest of all. Reports are seconds old, in which
// mail could fill a disk. So each node compares the capacities with the present size of its own
// state, before it passes a message to the leader.

// messageSize is about the size on disk of a message without its body, or of a copy.
const messageSize = 128

// mailSize returns by how many bytes a command may make the mail grow; 0 for other commands.
func mailSize(cmd registry.Command) int64 {
	switch c := cmd.(type) {
	case *registry.Send:
		return int64(len(c.Body.Data)) + messageSize
	case *registry.Deliver:
		if c.Owner == "" {
			return int64(len(c.Body.Data)) + registry.MaxRecipients*messageSize
		}
		return int64(len(c.Body.Data)) + 2*messageSize // most owners have few devices
	}
	return 0
}

// diskSpace is the raftstore.StateSpace of a server.
type diskSpace struct {
	Server     string `json:"server"`
	Size       uint64 `json:"size,omitempty"`
	Free       uint64 `json:"free,omitempty"`
	Used       uint64 `json:"used"`
	Capacity   uint64 `json:"capacity"`
	Allowance  uint64 `json:"allowance"`
	MaxRestore uint64 `json:"max_restore"`
	// SteadyCapacity is 0 if the server, or the leader that relays its report, runs 62386854 or earlier.
	SteadyCapacity uint64 `json:"steady_capacity,omitempty"`
	// StepsAside is always true. Without it, a node of 868c2b80 lets the disk of a non-voter limit mail.
	StepsAside bool `json:"steps_aside,omitempty"`
}

// stateSize is the size of this node's state in bytes, and the part of it that is mail.
type stateSize struct{ all, mail uint64 }

// leftForMail returns how many more bytes of mail the disk takes; it may be negative. Because of
// the allowance, a disk that other files have filled stops only a backlog.
func (d *diskSpace) leftForMail(state stateSize) int64 {
	return max(int64(d.Capacity)-int64(max(d.Used, state.all)), int64(d.Allowance)-int64(state.mail))
}

// mailGate holds what a node needs to admit messages. The zero value is ready.
type mailGate struct {
	admitted atomic.Int64 // mailSize of the commands that this node has not applied yet
	warned   atomic.Int64 // when a refusal was last logged, in Unix seconds

	mu     sync.Mutex
	others map[string]notedSpace // by server id; at most diskReportsMax
}

type notedSpace struct {
	space *diskSpace
	until time.Time
}

// ownSpace returns nil if the free space is unknown.
func (t *Tracker) ownSpace() *diskSpace {
	s, ok := t.cfg.Store.StateSpace()
	if !ok {
		return nil
	}
	return &diskSpace{
		Server:         t.cfg.ServerID,
		Size:           s.Size,
		Free:           s.Free,
		Used:           s.Used,
		Capacity:       s.Capacity,
		Allowance:      s.Allowance,
		MaxRestore:     s.MaxRestore,
		SteadyCapacity: s.SteadyCapacity,
		StepsAside:     true,
	}
}

// noteSpace remembers the space of another server. It ignores nil.
func (t *Tracker) noteSpace(d *diskSpace) {
	if d == nil || d.Server == t.cfg.ServerID {
		return
	}
	g, now := &t.mailGate, time.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.DeleteFunc(g.others, func(_ string, s notedSpace) bool { return now.After(s.until) })
	if g.others == nil || len(g.others) >= diskReportsMax {
		g.others = make(map[string]notedSpace)
	}
	g.others[d.Server] = notedSpace{d, now.Add(t.diskReportAge())}
}

// stateSize reads the replica, unless quick is set. Then the mail counts as beyond every allowance.
func (t *Tracker) stateSize(quick bool) stateSize {
	space, _ := t.cfg.Store.StateSpace()
	if quick {
		return stateSize{all: space.Used, mail: math.MaxInt64}
	}
	size := stateSize{all: space.Used}
	t.cfg.Store.View(func(r *registry.Replica, _ time.Duration) { size.mail = r.MailTotals().Bytes + r.TombstoneBytes() })
	return size
}

// knownSpaces yields the space of the voters, as far as their reports still count. Other nodes
// limit nothing, because they step aside, see lacksSpace.
func (t *Tracker) knownSpaces(yield func(*diskSpace) bool) {
	if own := t.ownSpace(); own != nil && t.isVoter(t.cfg.ServerID) && !yield(own) {
		return
	}
	g, now := &t.mailGate, time.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, o := range g.others {
		if !now.After(o.until) && t.isVoter(o.space.Server) && !yield(o.space) {
			return
		}
	}
}

// tightest returns the known disk with the least space for mail, and that space. With a server id
// it looks only at that server's disk.
func (t *Tracker) tightest(state stateSize, server string) (tightest *diskSpace, left int64) {
	left = math.MaxInt64
	for d := range t.knownSpaces {
		if (server == "" || d.Server == server) && d.leftForMail(state) < left {
			tightest, left = d, d.leftForMail(state)
		}
	}
	return tightest, left
}

// tightestSpace returns the known disk with the least space for mail; nil if none is known.
func (t *Tracker) tightestSpace() *diskSpace {
	d, _ := t.tightest(t.stateSize(false), "")
	return d
}

// BlocksMail reports whether messages are refused for the sake of a server's disk.
func (t *Tracker) BlocksMail(server string) bool {
	_, left := t.tightest(t.stateSize(false), server)
	return server != "" && left <= 0
}

// checkMailSpace refuses a message unless every voter has space left after the messages that this
// node has admitted before it.
func (t *Tracker) checkMailSpace(admitted int64) error {
	if _, left := t.tightest(t.stateSize(true), ""); left > admitted {
		return nil
	}
	d, left := t.tightest(t.stateSize(false), "")
	if left > admitted {
		return nil
	}

	shortage, _ := t.diskShortage(d, t.stateSize(false))
	shortage.Refuses = wire.RefusesMail
	const warnEvery = 60 // seconds
	if last, now := t.mailGate.warned.Load(), time.Now().Unix(); now-last >= warnEvery && t.mailGate.warned.CompareAndSwap(last, now) {
		t.cfg.Logger.Warn(shortage.String())
	}
	return refusal{shortage}
}
