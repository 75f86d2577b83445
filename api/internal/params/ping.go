package params

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/job"
	"github.com/rollcall/rollcall/internal/lib/duration"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/registry"
)

// Names of the query parameters that only a ping has.
const (
	pingTTL     = "ttl"
	pingAddress = "address"
	pingPort    = "port"
	pingExit    = "exit"

	jobSchedule    = "schedule"
	jobTZ          = "tz"
	jobZone        = "zone"
	jobGrace       = "grace"
	jobMaxDuration = "max_duration"
	jobAwaitRetry  = "await_retry"
)

// OfPing lists the query parameters that Query.Report reads.
var OfPing = []string{pingTTL, Service, pingAddress, pingPort, Tag, Meta, Failed, Reason, pingExit, jobSchedule, jobTZ, jobZone, jobGrace, jobMaxDuration, jobAwaitRetry}

// Report reads the parameters of a ping, with those of the job's timing.
func (q *Query) Report(ns, id string, limits backend.Limits) job.Report {
	span := func(name string) *int64 {
		if q.Values.Get(name) == "" {
			return optional(int64(0), q.Values.Has(name))
		}
		return new(int64(q.pingDuration(name, limits)))
	}
	r := job.Report{Ping: *q.Ping(ns, id, limits), AwaitRetry: q.Values.Get(jobAwaitRetry) != "false" && q.Yes(jobAwaitRetry), Timing: job.TimingChange{
		Schedule: optional(singleSpaced(q.Text(jobSchedule, isTimingText)), q.Values.Has(jobSchedule)),
		TZ:       optional(q.Text(jobTZ, isTimingText), q.Values.Has(jobTZ)),
		GraceMS:  span(jobGrace), MaxDurationMS: span(jobMaxDuration),
	}}
	r.Timing.Zones = q.zones()
	if r.Ping.TTL != 0 && q.Values.Get(jobSchedule) != "" {
		q.Fail(jobSchedule, "schedule and ttl are both given: want one of them")
	}
	return r
}

// zones returns the candidates for the zone of a schedule. They come from a job's environment, so none is an error.
func (q *Query) zones() []string {
	zones := slices.DeleteFunc(slices.Clone(q.Values[jobZone]), func(zone string) bool { return len(zone) > maxZone })
	return zones[:min(len(zones), job.MaxCandidates)]
}

// Ping reads the parameters of a ping. One that is left out keeps its value, and an empty one clears it.
func (q *Query) Ping(ns, id string, limits backend.Limits) *registry.Ping {
	c := &registry.Ping{
		NS: ns, ID: id, TTL: q.pingDuration(pingTTL, limits),
		DefaultTTL: milliseconds(min(max(wire.DefaultPingTTL, limits.MinTTL), limits.MaxPingTTL)),
		Service:    optional(q.Text(Service, IsName), q.Values.Has(Service)),
		Address:    optional(q.Text(pingAddress, isAddress), q.Values.Has(pingAddress)),
		Port:       optional(uint16(0), q.Values.Has(pingPort)),
		Tags:       optional(q.tagsInOrder(), q.Values.Has(Tag)),
	}
	if q.Values.Get(pingPort) != "" {
		*c.Port = uint16(q.Integer(pingPort, 0, math.MaxUint16, 0))
	}
	for _, pair := range q.Meta() {
		if pair.Value == "" {
			c.Meta.Remove = append(c.Meta.Remove, pair.Key)
		} else {
			c.Meta.Set = append(c.Meta.Set, pair)
		}
	}
	c.Failed, c.Reason = q.outcome()
	return c
}

// pingDuration returns a TTL or the like in milliseconds, or 0 if it is not given. A number without a unit is seconds.
func (q *Query) pingDuration(name string, limits backend.Limits) uint32 {
	given, there := q.Get(name)
	if !there {
		return 0
	}
	text := given
	if strings.Trim(text, "0123456789") == "" {
		text += "s"
	}
	ttl, err := duration.Parse(text)
	switch {
	case err != nil:
		q.Fail(name, "%s %s: want a duration such as 90s, 10m, 25h or 8d", name, problem.Quote(given))
	case ttl < limits.MinTTL || ttl > limits.MaxPingTTL:
		q.Fail(name, "%s %s: want %v to %v (this node's --min-ttl and --max-ping-ttl)", name, problem.Quote(given), limits.MinTTL, limits.MaxPingTTL)
	}
	return milliseconds(ttl + time.Millisecond - 1)
}

// tagsInOrder returns the tags in the order given, each once, as a registration keeps them.
func (q *Query) tagsInOrder() []string {
	tags, given := q.Tags(), q.Values[Tag]
	if q.err == nil {
		slices.SortFunc(tags, func(a, b string) int { return slices.Index(given, a) - slices.Index(given, b) })
	}
	return tags
}

// outcome returns whether a ping reports a failure, and why. With exit=0 a reason is ignored, so that
// one URL serves both outcomes.
func (q *Query) outcome() (failed bool, reason string) {
	text, there := q.Get(pingExit)
	if !there {
		return q.Failure()
	}
	killed := words.KilledBy(text)
	switch code, err := strconv.ParseInt(text, 10, 64); {
	case q.Values.Has(Failed):
		q.Fail(pingExit, "exit and failed are both given: want one of them")
	case err != nil && killed == "":
		q.Fail(pingExit, "exit %s: want the job's exit code, such as 0 or 1, or a signal such as TERM; a shell replaces $? only outside single quotes", problem.Quote(text))
	case code != 0 || killed != "":
		return true, fitReason(strings.TrimSuffix(cmp.Or(killed, fmt.Sprint("exit code ", code))+": "+q.Values.Get(Reason), ": "))
	}
	return false, ""
}
