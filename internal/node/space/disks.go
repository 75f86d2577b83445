package space

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/membership"
)

// Every follower reports to its leader whether its disk has free space, and how fast it is. So
// the leader knows which voter could lead when its own disk is nearly full or slow, and
// whether enough voters have free space for commands that make the state grow.

// AskDisk is the query by which a follower reports.
const AskDisk = "disk"

const (
	diskReportEvery = 5 * time.Second // as often as the store measures
	diskReportsMax  = 1024            // servers that are remembered
)

// Asker sends queries to the leader.
type Asker interface {
	Ask(ctx context.Context, method string, req, resp any) error
}

// diskReport describes the disk of a node.
type diskReport struct {
	Server string     `json:"server"`
	Full   bool       `json:"full"`
	Slow   bool       `json:"slow"`
	Fast   bool       `json:"fast"`
	Paused bool       `json:"paused,omitempty"` // see lacksSpace
	Space  *nodeSpace `json:"space,omitempty"`  // nil if the node knows no limit
}

// diskResponse is the leader's response to a diskReport.
type diskResponse struct {
	Voters  []*nodeSpace `json:"voters,omitempty"`
	AnyFull bool         `json:"any_full,omitempty"`

	// A node of 868c2b80 sends and reads these instead of Voters.
	Tightest *nodeSpace `json:"tightest,omitempty"` // the disk with the least space for mail
	Fullest  *nodeSpace `json:"fullest,omitempty"`  // the disk with the least space for a restore
}

// toDisk returns the report as membership needs it.
func (r diskReport) toDisk() membership.Disk {
	switch {
	case r.Full:
		return membership.DiskFull
	case r.Slow:
		return membership.DiskSlow
	case r.Fast:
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

func (d *disks) noteReport(r diskReport) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.reports == nil || len(d.reports) >= diskReportsMax {
		d.reports = make(map[string]notedDisk)
	}
	d.reports[r.Server] = notedDisk{r, time.Now()}
}

// diskOf returns the state of a server's disk, or DiskUnknown if its last report is
// older than fresh.
func (d *disks) diskOf(server string, fresh time.Duration) membership.Disk {
	r := d.lastReport(server)
	if time.Since(r.at) > fresh {
		return membership.DiskUnknown
	}
	return r.toDisk()
}

func (d *disks) lastReport(server string) notedDisk {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.reports[server]
}

// Disk returns what this node knows of a server's disk.
func (t *Tracker) Disk(server string) membership.Disk {
	if server == t.cfg.ServerID {
		return t.ownDiskReport().toDisk()
	}
	return t.disks.diskOf(server, t.diskReportAge())
}

// AnyDiskFull reports whether the disk of some node is nearly full. A follower knows that from the leader.
func (t *Tracker) AnyDiskFull() bool {
	t.disks.mu.Lock()
	defer t.disks.mu.Unlock()
	for _, r := range t.disks.reports {
		if r.Full && time.Since(r.at) <= t.diskReportAge() {
			return true
		}
	}
	return t.cfg.Store.FreeSpaceLow()
}

// diskReportAge returns for how long a report counts.
func (t *Tracker) diskReportAge() time.Duration {
	return 3 * diskReportEvery * time.Duration(t.cfg.Calm)
}

// ownDiskReport describes this node's disk, without its space.
func (t *Tracker) ownDiskReport() diskReport {
	return diskReport{Server: t.cfg.ServerID, Full: t.cfg.Store.FreeSpaceLow(), Slow: t.cfg.Store.DiskSlowFor() > 0, Fast: t.cfg.Store.DiskFast(), Paused: t.cfg.Store.Paused()}
}

// OwnDisk returns the state of this node's disk by which membership decides whether to
// hand over the leadership. A full or slow disk counts only after the other nodes have
// had the time to report the same: if all disks fill up or slow down together, another
// leader would not help.
func (t *Tracker) OwnDisk() membership.Disk {
	lasting := (2*diskReportEvery + time.Second) * time.Duration(t.cfg.Calm)
	tell := t.ownDiskReport()
	tell.Full, tell.Slow = t.cfg.Store.DiskFullFor() > lasting, t.cfg.Store.DiskSlowFor() > lasting
	return tell.toDisk()
}

// Report reports this node's disk to the leader until ctx ends. A leader of the first
// release refuses such reports, which does no harm.
func (t *Tracker) Report(ctx context.Context, link Asker) {
	t.ReportOnce(ctx, link)
	for range backoff.Ticks(ctx, diskReportEvery*time.Duration(t.cfg.Calm)) {
		t.ReportOnce(ctx, link)
	}
}

// ReportOnce sends one report, and remembers the disks in the response.
func (t *Tracker) ReportOnce(ctx context.Context, link Asker) {
	report := t.ownDiskReport()
	report.Space = t.ownSpace(t.readState(nil))

	var response diskResponse
	if err := link.Ask(ctx, AskDisk, report, &response); err != nil && ctx.Err() == nil {
		t.cfg.Logger.Debug("could not report this node's disk to the leader", "error", err)
	}

	for _, n := range append(response.Voters, response.Tightest, response.Fullest) {
		t.noteSpace(n)
	}
	t.disks.noteReport(diskReport{Server: "*", Full: response.AnyFull}) // it stands for all other servers
}

// HandleReport handles the query AskDisk.
func (t *Tracker) HandleReport(body []byte) (any, error) {
	var r diskReport
	if err := json.Unmarshal(body, &r); err != nil {
		return nil, err
	}
	t.disks.noteReport(r)
	if r.Space != nil {
		r.Space.Full = r.Full
	}
	t.noteSpace(r.Space)

	s := t.readState(nil)
	return diskResponse{Voters: t.voterSpaces(s), AnyFull: t.AnyDiskFull(), Tightest: t.tightestDisk(s), Fullest: t.fullestDisk(s)}, nil
}
