package loadgen

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/loadgen/driver"
)

// PhaseList is the phase in which workers list.
const PhaseList = "list"

// ListConfig says how many workers list how many leases.
type ListConfig struct {
	Target
	Leases      int           // full leases, of a service that only this run uses
	Workers     int           // connections; each sends its next request when it has the response to the previous one
	Duration    time.Duration // how long to list
	Consistency string        // local, leader or linearizable
	Fields      string        // fields of a lease to ask for, separated by commas; empty: all
	ETag        bool          // send the ETag of the previous list, so that a list without changes has no body
	Renew       float64       // single heartbeats per second to send meanwhile
	Runs        int           // how often to repeat the whole run
}

// ListResult is the result of a run with lists. It is the JSON object that `bench list
// -o json` prints.
type ListResult struct {
	Mode    string  `json:"mode"`
	Seconds float64 `json:"seconds"` // how long the run listed
	Lists   int64   `json:"lists"`   // complete lists
	Errors  int64   `json:"errors"`  // requests that were refused or got no response
	Wrong   int64   `json:"wrong"`   // responses that did not hold exactly the leases of the run

	ListsPerS     float64 `json:"lists_per_s"`
	MBPerS        float64 `json:"mb_per_s"`        // of responses' bodies; 1 MB is 10^6 bytes
	BytesPerList  float64 `json:"bytes_per_list"`  // of lists with a body
	NotModified   int64   `json:"not_modified"`    // lists that got a 304
	LeasesPerList int     `json:"leases_per_list"` // at most one page
	Latency       Latency `json:"latency_ms"`

	Renewals     int64   `json:"renewals"` // acknowledged heartbeats that were sent meanwhile
	RenewLatency Latency `json:"renew_latency_ms"`

	Usage // while listing; one request is one list

	Leases      int              `json:"leases"`
	LeasesLeft  int              `json:"leases_left"` // leases that were not ended after the run; their TTL ends them
	LeasesLost  int64            `json:"leases_lost"` // leases that ended during the run
	Workers     int              `json:"workers"`
	Consistency string           `json:"consistency"`
	Fields      string           `json:"fields,omitempty"`
	Endpoints   []string         `json:"endpoints"`
	ErrorCodes  map[string]int64 `json:"error_codes"`
	Interrupted bool             `json:"interrupted"`
	Runs        []ListResult     `json:"runs,omitempty"` // the single runs, if there were several
}

// ListDefaults returns the configuration that a zero ListConfig stands for.
func ListDefaults() ListConfig {
	return ListConfig{Target: targetDefaults, Leases: 1_000, Workers: 32, Duration: 10 * time.Second, Consistency: readLocal, Runs: 1}
}

// Consistency levels of a read.
const (
	readLocal        = "local" // the default of the API, so requests leave it out
	readLeader       = "leader"
	readLinearizable = "linearizable"
)

var fieldsShape = regexp.MustCompile(`^[a-z_]*(,[a-z_]+)*$`)

// pageSize returns how many leases each list has.
func (c *ListConfig) pageSize() int { return min(c.Leases, wire.MaxLimit) }

// listPath returns the path of every request.
func (c *ListConfig) listPath() string {
	query := fmt.Sprintf("?service=%s&limit=%d", serviceOf(c.Prefix), wire.MaxLimit)
	if c.Consistency != readLocal {
		query += "&consistency=" + c.Consistency
	}
	if c.Fields != "" {
		query += "&fields=" + c.Fields
	}
	return wire.PathAlive + query
}

func (r *ListResult) setRuns(runs []ListResult) { r.Runs = runs } //nolint:unused // a generic function calls it

// Failed returns an error if a list was wrong, or if there was none.
func (r *ListResult) Failed() error {
	if n := len(r.Runs); n > 0 {
		return r.Runs[n-1].Failed()
	}
	return cmp.Or(check(r.Wrong == 0, "%d lists were not complete", r.Wrong), checkProgress("listed", r.Lists, r.Interrupted, r.ErrorCodes))
}

// RunList lists leases and returns how fast that was. When ctx ends, it returns what it
// has measured so far. An error says that the configuration is wrong (ErrConfig), or
// that the cluster gave a refusal that no retry would change.
func RunList(ctx context.Context, cfg ListConfig) (*ListResult, error) {
	cfg = withDefaults(cfg, ListDefaults())
	if err := cfg.prepare(
		checkCount("leases", cfg.Leases, 1_000_000),
		checkCount("workers", cfg.Workers, 10_000),
		checkPositive("duration", cfg.Duration),
		check(slices.Contains([]string{readLocal, readLeader, readLinearizable}, cfg.Consistency),
			"consistency %q: want %s, %s or %s", cfg.Consistency, readLocal, readLeader, readLinearizable),
		check(fieldsShape.MatchString(cfg.Fields), "fields %q: want names with commas between", cfg.Fields),
		checkCount("runs", cfg.Runs, maxRuns),
		check(cfg.Renew >= 0 && cfg.Renew <= maxBeatRate, "renew %v: want 0 to 1,000,000", cfg.Renew),
	); err != nil {
		return nil, err
	}
	return repeatRuns(ctx, cfg.Runs, func() (*ListResult, error) {
		r := &ListResult{
			Mode: "list", Leases: cfg.Leases, Workers: cfg.Workers, Consistency: cfg.Consistency, Fields: cfg.Fields,
			LeasesPerList: cfg.pageSize(), Endpoints: cfg.Endpoints, ErrorCodes: map[string]int64{},
		}
		ttl := min(max(5*time.Minute, 2*cfg.Duration), wire.MaxTTL) // long enough to grant all leases and to list
		c := newFullCohort(&cfg.Target, cfg.Leases, ttl)
		_, err := c.grant(ctx, grantWorkers)
		if err == nil {
			cfg.measureLists(ctx, c, r)
		}
		err = noteInterrupt(ctx, &r.Interrupted, err)
		r.LeasesLeft = c.end(ctx)
		return r, err
	})
}

// measureLists lists and sends heartbeats at the same time, and writes the figures into r.
func (c *ListConfig) measureLists(ctx context.Context, leases *cohort, r *ListResult) {
	var lists, beats tallies
	listers := make([]*lister, c.Workers)
	for i := range listers {
		listers[i] = c.newLister(ctx, i, &lists)
	}
	meter := startMeter(ctx, &c.Target)
	end := c.reportPhase(Progress{Phase: PhaseList, Of: c.Duration}, lists.counts)
	background := newGroup(ctx)
	if c.Renew > 0 {
		beats = leases.startHeartbeats(background, leases.leases, c.Renew, (*worker).renewNext)
	}
	started := time.Now()
	s := driver.Schedule{Start: started, Until: started.Add(c.Duration), Connections: len(listers)}
	inParallel(listers, func(i int, l *lister) { l.listUntilEnd(s.Pace(i, l.tally.Tally)) })
	background.stop()
	end()
	took := time.Since(started)

	var size, whole int64
	for _, l := range listers {
		r.Wrong += l.wrong
		r.NotModified += l.notModified
		size += l.bytes
		whole += l.whole
	}
	r.Lists, r.ListsPerS, r.Latency = sum(lists).figures(took)
	r.Renewals, _, r.RenewLatency = sum(beats).figures(took)
	r.Seconds = took.Seconds()
	r.MBPerS = driver.PerSecond(size, took) / 1e6
	r.BytesPerList = float64(size) / float64(max(whole, 1))
	all := sum(lists, beats)
	r.Errors = all.Failed.Load()
	r.ErrorCodes = all.Errors
	r.LeasesLost = all.lost
	r.Usage = meter.stop(r.Lists)
}

// lister lists over one connection. It belongs to one goroutine. Other goroutines read
// only the counters of its tally.
type lister struct {
	client
	list   string // the path
	count  []byte // the text that follows the revision in every list
	leases int    // number of leases that every list must have

	wrong       int64
	bytes       int64
	whole       int64 // responses with a body
	notModified int64
}

func (c *ListConfig) newLister(ctx context.Context, number int, lists *tallies) *lister {
	l := &lister{
		client: client{newConn(ctx, &c.Target, number), lists.add()},
		list:   c.listPath(), count: fmt.Appendf(nil, `,"count":%d`, c.pageSize()), leases: c.pageSize(),
	}
	l.buffer, l.in.KeepETag = 64<<10, c.ETag
	return l
}

// listUntilEnd lists until the pace ends or the run is stopped.
func (l *lister) listUntilEnd(p *driver.Pace) {
	defer l.close()
	for from, ok := p.WaitForNext(l.ctx); ok; from, ok = p.WaitForNext(l.ctx) {
		l.listNext(from)
	}
}

// listNext requests one list. Its latency counts from the given time.
func (l *lister) listNext(from time.Time) {
	body, err := l.call("GET", l.pathOf(l.list), "", nil)
	took := time.Since(from) // without the time to check the list
	switch {
	case errors.Is(err, errNotModified):
		l.notModified++
	case err != nil:
		l.fail(err, 1)
		return
	case !l.checkList(body):
		l.wrong++
		return
	default:
		l.whole++
		l.bytes += int64(len(body))
		if len(l.in.ETag) > 0 { // the next response has a body only if the list has changed
			l.header = appendField(l.header[:0], "If-None-Match: ", string(l.in.ETag))
		}
	}
	l.delay = 0
	l.tally.CountAcknowledged(1, took)
}

// checkList says that a body is the expected list. It decodes the first list
// completely. Of the others it compares only the beginning and the end, so that reading
// lists does not cost more than making them.
func (l *lister) checkList(body []byte) bool {
	if l.whole == 0 {
		return isWholeList(body, l.leases)
	}
	rest, ok := bytes.CutPrefix(body, []byte(`{"revision":`))
	rest = bytes.TrimLeft(rest[:min(len(rest), 100)], "0123456789")
	rest, counted := bytes.CutPrefix(rest, l.count)
	if !ok || !counted {
		return false
	}
	return len(rest) > 0 && rest[0] == ',' && bytes.HasSuffix(bytes.TrimRight(body, "\n"), []byte("}"))
}

// isWholeList decodes a list. It returns true if the list has that many leases, sorted
// by id and without repetition.
func isWholeList(body []byte, leases int) bool {
	var page wire.AlivePage
	if json.Unmarshal(body, &page) != nil || page.Count != leases || len(page.Alive) != leases {
		return false
	}
	for i := 1; i < len(page.Alive); i++ {
		if id := page.Alive[i].ID; id != "" && id <= page.Alive[i-1].ID {
			return false
		}
	}
	return true
}
