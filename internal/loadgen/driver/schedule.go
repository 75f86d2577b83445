package driver

import (
	"context"
	"math"
	"sync/atomic"
	"time"
)

// Tally counts what one connection did in one phase of a run. Other goroutines
// may read the two atomic counters at any time. The other fields belong to the
// connection's goroutine until it has finished.
type Tally struct {
	Done   atomic.Int64 // operations that were acknowledged
	Failed atomic.Int64 // operations that were refused, or that got no response
	_      [112]byte    // keeps the counters of two connections out of one cache line and its neighbour

	Requests       int64            // requests that were acknowledged; one request may carry many operations
	FailedRequests int64            // requests that failed as a whole; Latency does not count them
	Errors         map[string]int64 // failed operations by error code
	Latency        *Histogram

	// These fields are of an open loop only. OpenLoop says what they mean.
	Waited, Unsent int64
	behind         *Histogram // nil in a closed loop
}

// NewTally returns a tally that has counted nothing.
func NewTally() *Tally {
	return &Tally{Errors: make(map[string]int64), Latency: NewHistogram()}
}

// CountAcknowledged counts one request with n acknowledged operations.
func (t *Tally) CountAcknowledged(n int64, took time.Duration) {
	t.Requests++
	t.Done.Add(n)
	Record(t.Latency, took)
}

// CountFailedRequest counts one request that failed with all of its n operations.
func (t *Tally) CountFailedRequest(code string, n int64) {
	t.FailedRequests++
	t.CountRejected(code, n)
}

// CountRejected counts n operations that were refused, although the request that
// carried them was acknowledged.
func (t *Tally) CountRejected(code string, n int64) {
	t.Failed.Add(n)
	t.Errors[code] += n
}

// Merge adds the counts of another tally, whose connection must have finished.
func (t *Tally) Merge(other *Tally) {
	t.Done.Add(other.Done.Load())
	t.Failed.Add(other.Failed.Load())
	t.Requests += other.Requests
	t.FailedRequests += other.FailedRequests
	for code, n := range other.Errors {
		t.Errors[code] += n
	}
	t.Latency.Merge(other.Latency)
	t.Waited += other.Waited
	t.Unsent += other.Unsent
	if other.behind == nil {
		return
	}
	if t.behind == nil {
		t.behind = NewHistogram()
	}
	t.behind.Merge(other.behind)
}

// Schedule says when the connections of one phase send their requests.
type Schedule struct {
	Start       time.Time
	Until       time.Time // no request is due from then on; zero: the phase ends when its work is done
	Rate        float64   // requests a second over all connections; 0: a closed loop
	Connections int
}

// IsOpenLoop says that requests are due at fixed times.
func (s Schedule) IsOpenLoop() bool { return s.Rate > 0 }

// IsOver says that no request is due at t or later.
func (s Schedule) IsOver(t time.Time) bool { return !s.Until.IsZero() && !t.Before(s.Until) }

// Pace returns the pace of one connection, by its number from 0. The pace notes
// in the connection's tally how well the schedule was kept.
func (s Schedule) Pace(number int, t *Tally) *Pace {
	if s.IsOpenLoop() {
		t.behind = NewHistogram()
	}
	return &Pace{Schedule: s, number: number, tally: t}
}

// Pace tells one connection when to send its next request.
//
// Without a rate it is a closed loop: a request is due as soon as the previous one
// got its response. With a rate it is an open loop: the requests of all connections
// together are due at fixed times, which the connections take in turn, and a
// connection that is behind sends at once. Latency then counts from the time at
// which a request was due. So a slow cluster cannot hide the requests that it kept
// waiting.
//
// A pace belongs to one goroutine.
type Pace struct {
	Schedule
	number int   // of the connection, from 0
	begun  int64 // requests
	tally  *Tally
	timer  *time.Timer // nil until the pace waits for the first time
}

// Due returns the time at which an open loop sends its next request.
func (p *Pace) Due() time.Time {
	slot := float64(p.begun)*float64(p.Connections) + float64(p.number)
	return p.Start.Add(time.Duration(slot / p.Rate * float64(time.Second)))
}

// HasEnded says that the connection sends nothing more, because the schedule is
// over at now or because ctx ended.
func (p *Pace) HasEnded(ctx context.Context, now time.Time) bool {
	if p.IsOver(now) || ctx.Err() != nil {
		return true
	}
	return p.IsOpenLoop() && p.IsOver(p.Due())
}

// WaitForNext waits until the next request is due, and returns the time from which
// its latency counts. It returns false if the connection sends nothing more.
func (p *Pace) WaitForNext(ctx context.Context) (from time.Time, ok bool) {
	now := time.Now()
	if p.HasEnded(ctx, now) {
		return now, false
	}
	if !p.IsOpenLoop() {
		return now, true
	}
	due := p.Due()
	if due.After(now) && !p.sleep(ctx, due.Sub(now)) {
		return due, false
	}
	free := now
	if p.begun == 0 {
		free = p.Start // the connection was prepared before the phase began
	}
	p.BeginRequest(due, free)
	return due, true
}

// BeginRequest notes that the request that is due begins now. The connection has
// been free to send it since free.
func (p *Pace) BeginRequest(due, free time.Time) {
	p.begun++
	if free.After(due) {
		p.tally.Waited++
		return
	}
	Record(p.tally.behind, time.Since(due))
}

// sleep waits for d. It returns false if ctx ends first.
func (p *Pace) sleep(ctx context.Context, d time.Duration) bool {
	if p.timer == nil {
		p.timer = time.NewTimer(d)
	} else {
		p.timer.Reset(d)
	}
	defer p.timer.Stop()
	select {
	case <-p.timer.C:
		return ctx.Err() == nil // both may have happened at the same time
	case <-ctx.Done():
		return false
	}
}

// CountUnsent counts the requests that were due by now and never begun.
func (p *Pace) CountUnsent(now time.Time) {
	if !p.IsOpenLoop() || p.Until.IsZero() {
		return
	}
	elapsed := min(now.Sub(p.Start), p.Until.Sub(p.Start))
	if p.Due().Sub(p.Start) >= elapsed {
		return
	}
	slots := (elapsed.Seconds()*p.Rate - float64(p.number)) / float64(p.Connections)
	p.tally.Unsent += max(int64(math.Ceil(slots))-p.begun, 1)
}

// OpenLoop says how well the driver kept the schedule of an open loop.
type OpenLoop struct {
	OfferedPerS  float64 `json:"offered_per_s"`  // requests that were due
	AchievedPerS float64 `json:"achieved_per_s"` // requests that were acknowledged
	Due          int64   `json:"due"`            // all requests that were due
	Waited       int64   `json:"waited"`         // requests whose connection was still busy when they were due
	Unsent       int64   `json:"unsent"`         // requests that were due and never begun; no latency counts them
	Behind       Latency `json:"behind_ms"`      // how late the driver itself sent, for requests whose connection was free
}

// OpenLoop says how well the schedule was kept by the connections whose counts are
// in t. It returns nil for a closed loop.
func (s Schedule) OpenLoop(t *Tally, took time.Duration) *OpenLoop {
	if !s.IsOpenLoop() {
		return nil
	}
	return &OpenLoop{
		OfferedPerS: s.Rate, AchievedPerS: PerSecond(t.Requests, took),
		Due: t.Waited + t.behind.TotalCount() + t.Unsent, Waited: t.Waited, Unsent: t.Unsent, Behind: LatencyOf(t.behind),
	}
}

// Overtaxed says that more requests were due than the connections could send. One
// unsent request, or one in a thousand, is no sign of that: the last requests of a
// run may miss its end because timers are inexact.
func (o *OpenLoop) Overtaxed() bool { return o.Unsent > max(1, o.Due/1000) }

// Late says that the driver itself sent too late. A timer is exact to about a
// millisecond.
func (o *OpenLoop) Late() bool { return o.Behind.P99 > 5 }

// PerSecond returns a rate, or 0 if no time has passed.
func PerSecond(n int64, took time.Duration) float64 {
	if took <= 0 {
		return 0
	}
	return float64(n) / took.Seconds()
}
