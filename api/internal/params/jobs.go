package params

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/job"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/registry/policy"
)

const (
	// MaxReadOutput is how much of the end of a run's output is read. It is more than is kept, so that
	// a token at the cut is still recognized.
	MaxReadOutput = 2 * wire.MaxRunOutput

	heartbeat   = "heartbeat"
	alive       = "alive"
	stopped     = "stopped"
	retryFailed = "retry_failed"

	maxSchedule = 256
	maxZone     = 64
	maxRunID    = 64
	maxHost     = 64
	maxRunMS    = 365 * 24 * 60 * 60_000
)

// OfKeyedPing lists the query parameters that Query.KeyedPing reads.
var OfKeyedPing = []string{"rid", "create"}

func singleSpaced(text string) string { return strings.Join(strings.Fields(text), " ") }

func isTimingText(text string) string { return isWords(singleSpaced(text), 0, maxSchedule) }

func isRunID(text string) string {
	if len(text) > maxRunID || IsPrefix(text) != "" || problem.RedactTokens(text) != text {
		return "want a UUID, or another id of at most 64 bytes"
	}
	return ""
}

// IsSlug is the rule of a job's id in the path of a ping with a key.
func IsSlug(text string) string {
	if problem.RedactTokens(text) != text {
		return "want /ping/KEY/JOB, with the key first"
	}
	return IsID(text)
}

// IsPingKeyID is the rule of a ping key's id.
func IsPingKeyID(text string) string {
	if !wire.IsTokenID(text) {
		return "want the id of a key, as rollcall ping-key list shows it"
	}
	return ""
}

func (f *Members) flag(name string) bool {
	v, _ := f.TakeKind(name, codec.Bool)
	return v.Text == "true"
}

// RunOutput returns the end of a job's output without rollcall's own credentials, which a traced script prints.
func RunOutput(text string) string {
	return problem.RedactTokens(text[max(0, len(text)-MaxReadOutput):])
}

// RunReport takes the members of a wire.RunReport. failed is the outcome in the query.
func (f *Members) RunReport(failed bool) wire.RunReport {
	r := wire.RunReport{Once: f.flag("once"), RetryFailed: f.flag(retryFailed), Heartbeat: f.flag(heartbeat), Alive: f.flag(alive)}
	r.Start = f.flag("start") || r.Heartbeat || r.Alive
	r.Stopped = f.flag(stopped)
	r.ID, _ = f.Text(ID, isRunID)
	output, _ := f.Text("output", IsAnything)
	host, _ := f.Text("host", IsAnything)
	ms, _ := f.integer("duration_ms", 0, maxRunMS)
	r.Output, r.Host, r.DurationMS = RunOutput(output), words.Line(host, maxHost), int64(ms)
	if text, given := f.Text("fired_at", IsAnything); given {
		at, err := time.Parse(time.RFC3339, text)
		if r.FiredAt = wire.Time(at.UnixMilli()); err != nil || r.FiredAt < 0 {
			f.Fail("fired_at", "want a time in RFC 3339, such as 2027-01-05T04:00:00Z")
		}
	}
	switch {
	case r.Once && (!r.Start || r.ID == ""):
		f.Fail("once", "needs start, and an id by which a retry is recognized")
	case r.RetryFailed && !r.Once:
		f.Fail(retryFailed, "needs once; without that, nothing keeps a retry from running")
	case r.Heartbeat && (r.ID == "" || failed):
		f.Fail(heartbeat, "needs the id of its run, and excludes exit and failed")
	case r.Alive && r.Heartbeat:
		f.Fail(alive, "excludes heartbeat: want one of them")
	case r.Alive && (r.ID == "" || failed):
		f.Fail(alive, "needs the id of its run, and excludes exit and failed")
	case r.Stopped && (r.Start || failed):
		f.Fail(stopped, "ends a run that has not failed: leave out start, heartbeat, alive, exit and failed")
	case r.Start && failed:
		f.Fail("start", "a run fails at its end: leave out start, or exit and failed")
	}
	return r
}

// timing takes the members of an expectation that only a job has.
func (f *Members) timing(x *wire.Expectation, limits backend.Limits) {
	span := func(name string) int64 {
		ms, _ := f.integer(name, uint64(limits.MinTTL.Milliseconds()), uint64(limits.MaxPingTTL.Milliseconds()))
		return int64(ms)
	}
	schedule, _ := f.Text(jobSchedule, isTimingText)
	x.TZ, _ = f.Text(jobTZ, isTimingText)
	x.Schedule, x.TTLMS, x.MaxDurationMS = singleSpaced(schedule), span("ttl_ms"), span("max_duration_ms")
	x.Service, _ = f.Text(Service, IsService)
	tags, _ := f.tags("tags")
	x.Tags, x.AwaitRetry = optional(tags, len(tags) > 0), f.flag(jobAwaitRetry)
	if x.Subject.Kind == wire.SubjectJob {
		if field, err := job.CheckTiming(x.Timing(), limits.MaxPingTTL, time.Now()); err != nil {
			f.Fail(field, "%v", err)
		}
		x.TZ = cmp.Or(job.ZoneOf(x.Schedule), x.TZ)
	} else if x.Timing() != (wire.Timing{GraceMS: x.GraceMS}) || x.Service != "" || x.Tags != nil || x.AwaitRetry {
		f.Fail(Subject, "only a job has a schedule, a time zone, a TTL, a longest duration, a service, tags or retries")
	}
}

// NewPingKey takes the members of a wire.NewPingKey.
func (f *Members) NewPingKey(ns string) policy.Token {
	t := policy.Token{Role: policy.PingRole, Namespaces: []string{ns}, IDs: f.bindings("jobs", isIDPattern)}
	if t.Name, _ = f.Text(Name, isTokenName); len(t.IDs) == 0 {
		f.Fail("jobs", "a key needs the jobs that it may ping, such as backup or nas-*; * allows all")
	}
	if f.flag("keep_output") {
		t.Role = policy.PingOutputRole
	}
	service, _ := f.Text(Service, IsService)
	if tags, _ := f.tags("tags"); service != "" || len(tags) > 0 {
		t.Services = append([]string{service}, tags...)
	}
	return t
}

// KeyedPing reads a ping in the form of healthchecks.io. signal is the part of the path after the job.
func (q *Query) KeyedPing(ns, id, signal string, limits backend.Limits) (r job.Report, create bool) {
	r.Ping, r.ID, r.Keyed = *new(Query).Ping(ns, id, limits), q.Text("rid", isRunID), true
	switch signal {
	case "", "start", "log", "fail":
		r.Start, r.Log, r.Ping.Failed = signal == "start", signal == "log", signal == "fail"
	default:
		if killed := words.KilledBy(signal); killed != "" {
			r.Ping.Failed, r.Ping.Reason = true, killed
		} else if code, err := strconv.ParseUint(signal, 10, 8); err != nil {
			q.Fail("signal", "%s after the job: want start, fail, log, an exit code from 0 to 255, or a signal such as TERM", problem.Quote(signal))
		} else if code != 0 {
			r.Ping.Failed, r.Ping.Reason = true, "exit code "+strconv.FormatUint(code, 10)
		}
	}
	return r, q.Values.Get("create") == "1"
}
