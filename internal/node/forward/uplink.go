package forward

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/notify"
)

// AskBacklog is the query by which a follower reports a backlog of renewals.
const AskBacklog = "backlog"

const (
	relinkAfter        = 50 * time.Millisecond // the pause before a node dials a leader again
	mayForwardEvery    = 10 * time.Millisecond // the first write to a new cluster may wait this long
	backlogReportEvery = 200 * time.Millisecond
	backlogReportLife  = 5 * backlogReportEvery
)

// UplinkConfig configures an Uplink. All fields are required.
type UplinkConfig struct {
	ServerID string
	Route    *Route
	Dial     func(ctx context.Context, leader string) (Stream, error)
	OnPulse  OnPulse
	OnLink   func(ctx context.Context, link *Link) // runs in a goroutine for each link; ctx ends with its use
	OnUnlink func()                                // is called when a link goes out of use
	Go       func(func()) bool                     // starts a goroutine that the node waits for
	Calm     int                                   // factor for the period of reports
	Logger   *slog.Logger

	// MayForward reports whether this node may send commands to the leader that it has dialled.
	// Until then, the link carries only pulses and queries.
	MayForward func(leader string) bool
}

// Uplink keeps a Link to whichever other node leads.
type Uplink struct {
	cfg       UplinkConfig
	newLeader chan string // server id; the newest only
	link      atomic.Pointer[Link]
}

// NewUplink returns an Uplink that knows no leader.
func NewUplink(cfg UplinkConfig) *Uplink { return &Uplink{cfg: cfg, newLeader: make(chan string, 1)} }

// SetLeader names the leader by its server id, or "" for none. One goroutine may call it at a time.
func (u *Uplink) SetLeader(leader string) { notify.Latest(u.newLeader, leader) }

// Link returns the link to the leader, or nil if there is none.
func (u *Uplink) Link() *Link { return u.link.Load() }

// Run keeps one stream to the leader, over which this node's batches go. There
// is none while this node leads, or no leader is known.
func (u *Uplink) Run(ctx context.Context) {
	var leader string
	for {
		if leader == "" || leader == u.cfg.ServerID {
			select {
			case <-ctx.Done():
				return
			case leader = <-u.newLeader:
			}
			continue
		}
		leader = u.linkTo(ctx, leader)
		if ctx.Err() != nil {
			return
		}
	}
}

// linkTo keeps a stream to one leader until another is elected, and returns that one.
func (u *Uplink) linkTo(ctx context.Context, leader string) (next string) {
	linked, cancel := context.WithCancel(ctx)
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- u.holdStream(ctx, linked, leader) }()
	select {
	case next = <-u.newLeader:
		cancel()
		<-ended
		return next
	case err := <-ended:
		u.cfg.Logger.Debug("link to the leader ended", "leader", leader, "error", err)
	}
	select {
	case next = <-u.newLeader:
		return next
	case <-ctx.Done():
	case <-time.After(relinkAfter):
	}
	return leader
}

// holdStream opens a stream to the leader and uses it until it or ctx ends. The stream then
// stays open for outstanding responses, at most until nodeCtx ends.
func (u *Uplink) holdStream(nodeCtx, ctx context.Context, leader string) error {
	stream, err := u.cfg.Dial(ctx, leader)
	if err != nil {
		return err
	}
	link := NewLink(stream, u.cfg.OnPulse)
	u.link.Store(link)
	defer func() {
		u.cfg.OnUnlink()
		u.link.CompareAndSwap(link, nil)
		u.cfg.Route.DropSink(link)
		u.cfg.Go(link.retire)
	}()
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	u.cfg.Go(func() { end(link.Run(nodeCtx)) })
	u.cfg.Go(func() { u.cfg.OnLink(ctx, link) })

	for !u.cfg.MayForward(leader) {
		if !backoff.Sleep(ctx, mayForwardEvery) {
			return context.Cause(ctx)
		}
	}
	u.cfg.Route.useLink(link)
	u.reportBacklog(ctx, link)
	return context.Cause(ctx)
}

// reportBacklog tells the leader whenever this follower has a backlog of renewals, until
// ctx ends.
func (u *Uplink) reportBacklog(ctx context.Context, link *Link) {
	for range backoff.Ticks(ctx, backlogReportEvery*time.Duration(u.cfg.Calm)) {
		if !u.cfg.Route.collector.HasBacklog() {
			continue
		}
		if err := link.Ask(ctx, AskBacklog, struct{}{}, nil); err != nil && ctx.Err() == nil {
			u.cfg.Logger.Debug("could not report a backlog of renewals to the leader", "error", err)
		}
	}
}
