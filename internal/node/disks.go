package node

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/membership"
)

// Every follower reports to its leader whether its disk has room, and how fast it is. So
// the leader knows which voter could lead when its own disk is nearly full or slow, and
// whether enough voters have room for commands that make the state grow.

const (
	askDisk         = "disk"          // the question by which a follower reports
	diskReportEvery = 5 * time.Second // as often as the store measures
	diskReportsMax  = 1024            // servers that are remembered
)

// diskReport describes the disk of a node.
type diskReport struct {
	Server string     `json:"server"`
	Full   bool       `json:"full"`
	Slow   bool       `json:"slow"`
	Fast   bool       `json:"fast"`
	Paused bool       `json:"paused,omitempty"` // see lacksSpace
	Space  *diskSpace `json:"space,omitempty"`  // nil from an older node, or if the free space is unknown
}

// diskResponse is the leader's response to a diskReport.
type diskResponse struct {
	Tightest *diskSpace `json:"tightest,omitempty"` // the disk with the least space for mail
	Fullest  *diskSpace `json:"fullest,omitempty"`  // the disk with the least space for a restore
}

// toDisk returns the report as membership needs it.
func (t diskReport) toDisk() membership.Disk {
	switch {
	case t.Full:
		return membership.DiskFull
	case t.Slow:
		return membership.DiskSlow
	case t.Fast:
		return membership.DiskFast
	}
	return membership.DiskHasRoom
}

// disks holds the last report of each follower. The zero value is ready.
type disks struct {
	mu      sync.Mutex
	reports map[string]notedDisk // by server id
}

type notedDisk struct {
	diskReport
	at time.Time
}

func (d *disks) noteReport(t diskReport) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.reports == nil || len(d.reports) >= diskReportsMax {
		d.reports = make(map[string]notedDisk)
	}
	d.reports[t.Server] = notedDisk{t, time.Now()}
}

// diskOf returns the state of a server's disk, or DiskUnknown if its last report is
// older than fresh.
func (d *disks) diskOf(server string, fresh time.Duration) membership.Disk {
	t := d.lastReport(server)
	if time.Since(t.at) > fresh {
		return membership.DiskUnknown
	}
	return t.toDisk()
}

func (d *disks) lastReport(server string) notedDisk {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.reports[server]
}

// diskOf returns what this node knows of a server's disk.
func (n *Node) diskOf(server string) membership.Disk {
	if server == n.serverID {
		return n.ownDiskReport().toDisk()
	}
	return n.disks.diskOf(server, n.diskReportAge())
}

// diskReportAge returns for how long a report counts.
func (n *Node) diskReportAge() time.Duration { return 3 * diskReportEvery * time.Duration(n.opts.calm) }

// ownDiskReport describes this node's disk.
func (n *Node) ownDiskReport() diskReport {
	return diskReport{Server: n.serverID, Full: n.store.FreeSpaceLow(), Slow: n.store.DiskSlowFor() > 0, Fast: n.store.DiskFast(), Paused: n.store.Paused(), Space: n.ownSpace()}
}

// ownDisk returns the state of this node's disk by which membership decides whether to
// hand over the leadership. A full or slow disk counts only after the other nodes have
// had the time to report the same: if all disks fill up or slow down together, another
// leader would not help.
func (n *Node) ownDisk() membership.Disk {
	lasting := (2*diskReportEvery + time.Second) * time.Duration(n.opts.calm)
	tell := n.ownDiskReport()
	tell.Full, tell.Slow = n.store.DiskFullFor() > lasting, n.store.DiskSlowFor() > lasting
	return tell.toDisk()
}

// reportDisk reports this node's disk to the leader until ctx ends. A leader of the first
// release refuses such reports, which does no harm.
func (n *Node) reportDisk(ctx context.Context, link *forwarder) {
	n.reportDiskOnce(ctx, link)
	for range backoff.Ticks(ctx, diskReportEvery*time.Duration(n.opts.calm)) {
		n.reportDiskOnce(ctx, link)
	}
}

// reportDiskOnce sends one report, and remembers the disks in the response.
func (n *Node) reportDiskOnce(ctx context.Context, link *forwarder) {
	var response diskResponse
	if err := link.Ask(ctx, askDisk, n.ownDiskReport(), &response); err != nil && ctx.Err() == nil {
		n.log.Debug("could not report this node's disk to the leader", "error", err)
	}
	n.noteSpace(response.Tightest)
	n.noteSpace(response.Fullest)
}

func (n *Node) noteDiskReport(body []byte) (any, error) {
	var t diskReport
	if err := json.Unmarshal(body, &t); err != nil {
		return nil, err
	}
	n.disks.noteReport(t)
	n.noteSpace(t.Space)
	return diskResponse{Tightest: n.tightestSpace(), Fullest: n.fullestSpace()}, nil
}

// tooManyDisksFull says that fewer than a majority of the voters have room on their
// disks. Commands that make the state grow have to be refused then, or in the end nothing
// could be committed. Only the leader can tell. A voter that is down does not count as
// full, or every restart beside one nearly full disk would be an outage.
func (n *Node) tooManyDisksFull() bool {
	s := n.raftStatus.Load()
	if s == nil {
		return false
	}
	full := 0
	for _, voter := range s.voters {
		if n.diskOf(voter) == membership.DiskFull {
			full++
		}
	}
	return full > 0 && 2*full >= len(s.voters)
}
