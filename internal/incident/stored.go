package incident

import (
	"bytes"
	"encoding/json"
	"slices"

	"github.com/rollcall/rollcall/api/wire"
)

// This file converts between the engine's record and the Incident that is stored. Leaders of other releases read
// and write the same JSON, so its names, their order and their meanings are fixed.

// memo is the stored form of what only the rules need. The types that own these values explain them.
type memo struct {
	Count    int    `json:"count,omitempty"`
	FailedAt int64  `json:"failed_at,omitempty"`
	TTLMS    int64  `json:"period_ms,omitempty"`
	Loud     bool   `json:"loud,omitempty"`
	Ending   string `json:"ending,omitempty"`
	Finished int    `json:"finished,omitempty"`

	StartFailed bool  `json:"start_failed,omitempty"`
	StartedAt   int64 `json:"started_at,omitempty"`

	Had      int         `json:"had,omitempty"`
	HeardAt  int64       `json:"heard_at,omitempty"`
	Servers  memoServers `json:"servers,omitzero"`
	UnsureAt int64       `json:"unsure_at,omitempty"`

	Pages       int   `json:"pages,omitempty"`
	RegainedAt  int64 `json:"regained_at,omitempty"`
	RecoveredAt int64 `json:"recovered_at,omitempty"`

	Floor    int   `json:"floor,omitempty"`
	LowSince int64 `json:"low_since,omitempty"`
	Unheard  bool  `json:"unheard,omitempty"`

	Registered   bool   `json:"registered,omitempty"`
	Makeup       string `json:"makeup,omitempty"`
	SkipsDevices bool   `json:"skips_devices,omitempty"`

	Rounds   int       `json:"rounds,omitempty"`
	SeriesAt wire.Time `json:"series_at,omitempty"`
	Worst    int       `json:"worst,omitempty"`
}

type memoServers struct {
	Had int `json:"had,omitempty"`
}

// stored returns the record as an Incident, which shares only what never changes.
func (r *record) stored() *Incident {
	return &Incident{
		ID:    r.id,
		Cause: r.cause,
		Since: r.since,

		NS:        r.ns,
		Subject:   r.subject,
		Service:   r.service,
		Finding:   r.finding,
		Device:    r.device,
		LockName:  r.lockName,
		Addressed: r.addressed,
		Watched:   r.watched,

		BesideRunning: r.besideRunning,
		Unwatched:     r.unwatched,
		LeftUnwatched: valueOf(r.leftUnwatched),

		Outcome:   r.ending.outcome,
		EndedAt:   r.ending.at,
		Ended:     r.ending.step,
		Dismissal: r.ending.dismissal,

		Healthy:  r.counts.healthy,
		Wanted:   r.counts.wanted,
		Declared: r.counts.declared,

		Failures: slices.Clone(r.failures.all()),
		Unlisted: r.failures.unlisted,

		Outage:  r.outage.latest,
		Earlier: valueOf(r.outage.earlier),
		Past:    valueOf(r.outage.past),

		Hidden:   r.hidden,
		Silenced: r.news.silenced,
		Reported: r.news.reported,
		Worsened: r.news.worsened,
		Settled:  r.news.settled,

		Stop:       r.stop,
		AdoptedID:  r.adoptedID,
		Lacks:      r.lacks.clone(),
		ServiceLog: valueOf(r.serviceLog),
		Silences:   valueOf(r.silences),
		Comeback:   r.comeback,
		Memo:       r.memo(),
	}
}

func (r *record) memo() memo {
	w, o := &r.warning, &r.outage
	m := memo{
		Count:       w.failures,
		FailedAt:    w.failedAt,
		TTLMS:       w.ttlMS,
		Ending:      w.ending,
		Finished:    w.finished,
		StartFailed: w.start.failed,
		StartedAt:   w.start.startedAt,
		Had:         w.had.instances,
		HeardAt:     w.had.heardAt,
		Servers:     memoServers{Had: w.had.servers},
		UnsureAt:    w.unsureAt,
		Rounds:      w.series.rounds,
		SeriesAt:    w.series.beganAt,
		Worst:       w.series.worst,

		Pages:       o.backoff.pages,
		RecoveredAt: o.backoff.recoveredAt,
		RegainedAt:  o.regainedAt,
		Floor:       o.floor,
		LowSince:    o.lowSince,

		Loud:    r.news.unlistedUnsilenced,
		Unheard: r.news.unheard,

		Registered:   r.counted.makeup == ofRegistered,
		Makeup:       makeupNames[r.counted.makeup],
		SkipsDevices: r.counted.skipsDevices,
	}

	if r.ending.outcome != "" {
		m.FailedAt = r.ending.clock
	}
	if r.requests.any() { // such a record has no shortage and no size, and borrows their fields
		m.LowSince, m.HeardAt = r.requests.firstAt, r.requests.lastAt
	}
	return m
}

// recordOf returns the record of an open incident. It shares only what never changes.
func recordOf(in *Incident) *record {
	m := &in.Memo
	r := &record{contents: contents{
		id:       in.ID,
		identity: in.identity(),
		cause:    in.Cause,
		since:    in.Since,
		hidden:   in.Hidden,

		failures: newFailureList(slices.Clone(in.Failures)),
		warning:  m.warning(),
		outage: outage{
			latest:     in.Outage,
			earlier:    new(in.Earlier),
			past:       new(in.Past),
			backoff:    m.backoff(),
			floor:      m.Floor,
			lowSince:   m.LowSince,
			regainedAt: m.RegainedAt,
		},
		news: news{
			reported:           in.Reported,
			worsened:           in.Worsened,
			settled:            in.Settled,
			silenced:           in.Silenced,
			unheard:            m.Unheard,
			unlistedUnsilenced: m.Loud,
		},
		requests: in.requests(),
		stop:     in.Stop,

		unwatched:     in.Unwatched,
		leftUnwatched: new(in.LeftUnwatched),

		adoptedID:  in.AdoptedID,
		counts:     counts{healthy: in.Healthy, wanted: in.Wanted, declared: in.Declared},
		counted:    m.counted(),
		lacks:      new(in.Lacks.clone()),
		comeback:   in.Comeback,
		serviceLog: new(in.ServiceLog),
	}}
	r.failures.unlisted = in.Unlisted
	if len(in.Silences.Spans) > 0 {
		r.silences = new(in.Silences)
	}
	return r
}

// pastOf returns what a subject remembers of an incident that has ended.
func pastOf(in *Incident) pastIncident {
	return pastIncident{
		endedAt:  in.Memo.FailedAt,
		warning:  in.Memo.warning(),
		backoff:  in.Memo.backoff(),
		requests: in.requests(),
		failures: searchable(in.Failures),
	}
}

func (in *Incident) identity() identity {
	return identity{
		ns:        in.NS,
		subject:   in.Subject,
		service:   in.Service,
		finding:   in.Finding,
		device:    in.Device,
		lockName:  in.LockName,
		addressed: in.Addressed,
		watched:   in.Watched,

		besideRunning: in.BesideRunning,
	}
}

func (in *Incident) requests() requests {
	if !in.IsAboutRequests() {
		return requests{}
	}
	return requests{firstAt: in.Memo.LowSince, lastAt: in.Memo.HeardAt}
}

func (m *memo) warning() warning {
	return warning{
		failures: m.Count,
		failedAt: m.FailedAt,
		ttlMS:    m.TTLMS,
		had:      size{instances: m.Had, heardAt: m.HeardAt, servers: m.Servers.Had},
		unsureAt: m.UnsureAt,
		finished: m.Finished,
		series:   m.series(),
		start:    start{failed: m.StartFailed, startedAt: m.StartedAt},
		ending:   m.Ending,
	}
}

func (m *memo) series() series { return series{rounds: m.Rounds, beganAt: m.SeriesAt, worst: m.Worst} }

func (m *memo) backoff() backoff { return backoff{pages: m.Pages, recoveredAt: m.RecoveredAt} }

// valueOf returns the zero value for nil.
func valueOf[T any](p *T) (v T) {
	if p != nil {
		v = *p
	}
	return v
}

// UnmarshalJSON also reads the records of format 4, which have no Outage.
func (in *Incident) UnmarshalJSON(data []byte) error {
	type plain Incident
	if !bytes.Contains(data, []byte(`"memo":{"began":`)) {
		return json.Unmarshal(data, (*plain)(in))
	}

	var old struct {
		plain
		Memo struct {
			memo
			Finished bool `json:"finished"` // later formats have a count under this name
			Paused   bool `json:"paused"`
		} `json:"memo"`
	}
	if err := json.Unmarshal(data, &old); err != nil {
		return err
	}

	*in = Incident(old.plain)
	in.Memo = old.Memo.memo
	if old.Memo.Finished {
		in.Memo.Ending = endingOf(policyOf(in.Subject.Kind), old.Memo.Paused)
	}
	in.Memo.Unheard = in.Memo.LowSince != 0
	in.inferOutage()
	return nil
}

// inferOutage gives a record the outage that its counts show, with the stamps of the incident, so that nobody
// hears of it twice.
func (in *Incident) inferOutage() {
	pending := in.Memo.LowSince != 0 && in.Memo.Floor >= in.Wanted
	if pending || in.Hidden {
		return
	}
	if !in.isOrWasShort() || !in.canHaveOutage() {
		return
	}

	in.Outage = Outage{
		Since: in.Since, EndedAt: in.EndedAt, Outcome: in.Outcome, Silenced: in.Silenced,
		Reported: in.Reported, Worsened: in.Worsened, Ended: in.Ended,
	}
}

// isOrWasShort is isShort for an open incident. One that has ended was short unless it had instances to spare.
func (in *Incident) isOrWasShort() bool {
	if in.IsOpen() {
		return in.isShort()
	}
	return in.Cause == wire.IncidentMissing || !policyOf(in.Subject.Kind).keepsSize || in.Wanted == 1
}
