package clientsdk

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk/internal/transport"
)

// PingOptions are the options of [Client.Ping] and [Client.ReportRun]. A field that is zero keeps
// the value of the earlier pings.
type PingOptions struct {
	TTL     time.Duration // longest time until the next ping; wire.DefaultPingTTL for a new lease
	Service string
	Address string // HOST or HOST:PORT
	Port    int
	Tags    []string          // replace all tags; an empty slice that is not nil removes them
	Meta    map[string]string // sets these keys and keeps the others; an empty value removes its key

	// Failed reports that the job has failed, which ends the lease until the next ping.
	Failed bool
	Reason string // needs Failed; cut to wire.MaxReason bytes

	Schedule    string        // cron expression, in place of TTL
	TZ          string        // time zone of Schedule, such as Europe/Berlin; UTC for a new job
	Grace       time.Duration // how late a run may be; wire.DefaultJobGrace for a new job with a Schedule
	MaxDuration time.Duration // how long a run may take after its start; Grace for a new job

	// AwaitRetry reports a failure only if no retry has succeeded when the grace ends. It applies to this run alone.
	AwaitRetry bool
}

// Ping registers or renews the lease of a job that runs now and then, without an epoch. It
// returns the lease, which has a certificate after a failure and while the job is paused. If the
// id has a lease that was registered with an epoch, Ping changes nothing, and IsSuperseded is
// true for its error.
//
// A ping whose result is unknown is sent again, so a failure may be recorded twice.
func (c *Client) Ping(ctx context.Context, id string, o PingOptions) (*wire.Lease, error) {
	return sendPing[wire.Lease](ctx, c, id, leasePath(id)+"/ping", o, nil)
}

// ReportRun records the start or the end of a run. The end also counts as a ping. If run.Once is
// set and another machine has claimed the run, IsTaken is true for the error. Set run.Host, so
// that the silence of that machine covers the run.
//
// A report whose result is unknown is sent again, so a run without an ID may be recorded twice.
func (c *Client) ReportRun(ctx context.Context, id string, o PingOptions, run wire.RunReport) (*wire.Job, error) {
	if run.Once && run.FiredAt == 0 { // so that a late retry claims no later run
		run.FiredAt = wire.Time(time.Now().UnixMilli())
	}
	return sendPing[wire.Job](ctx, c, id, wire.PathJobs+"/"+url.PathEscape(id)+"/runs", o, run)
}

func sendPing[T any](ctx context.Context, c *Client, id, path string, o PingOptions, body any) (*T, error) {
	if err := c.checkUsable(); err != nil {
		return nil, err
	}
	o.Address, o.Port = splitAddress(o.Address, o.Port)
	o.Address = c.orOwnAddress(ctx, o.Address, o.Port, c.transport.Endpoints)
	return callJSON[T](ctx, c, transport.Call{Method: http.MethodPost, Path: path, Query: o.values(), Repeat: true}, body)
}

func (o *PingOptions) values() url.Values {
	v := Query{Service: o.Service, Tags: o.Tags, Meta: o.Meta}.values()
	setParam(v, "ttl", o.TTL)
	setParam(v, "schedule", o.Schedule)
	setParam(v, "tz", o.TZ)
	setParam(v, "grace", o.Grace)
	setParam(v, "max_duration", o.MaxDuration)
	setParam(v, "await_retry", o.AwaitRetry)
	setParam(v, "address", o.Address)
	setParam(v, "port", o.Port)
	setParam(v, "failed", o.Failed)
	if o.Reason != "" {
		v.Set("reason", wire.FitReason(o.Reason))
	}
	if o.Tags != nil && len(o.Tags) == 0 {
		v.Set("tag", "")
	}
	return v
}
