package clientsdk

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/localzone"
	"github.com/rollcall/rollcall/internal/protocol/hostname"
	"github.com/rollcall/rollcall/internal/sdk/call"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// ReadOption changes a read. By default any node responds from its own copy, which may be stale.
type ReadOption func(*readOptions)

type readOptions = call.Options

// Linearizable is a ReadOption for current data, confirmed by a quorum.
func Linearizable(r *readOptions) { r.Query.Set(transport.ParamConsistency, "linearizable") }

// AtLeast waits up to 5 s for a revision, such as that of your own write.
func AtLeast(revision uint64) ReadOption {
	return func(r *readOptions) { r.Query.Set(transport.ParamMinRevision, strconv.FormatUint(revision, 10)) }
}

// NotOlder fails with wire.CodeTooStale if the data is older than d.
func NotOlder(d time.Duration) ReadOption {
	return func(r *readOptions) { r.Query.Set(transport.ParamMaxStale, strconv.FormatInt(d.Milliseconds(), 10)) }
}

// From stores in origin where the data came from.
func From(origin *Origin) ReadOption {
	return func(r *readOptions) {
		if origin != nil {
			r.OnHeader = func(h http.Header) { *origin = originOf(h) }
		}
	}
}

// Origin describes the responding node.
type Origin struct {
	Node        string
	Leader      string
	Revision    uint64
	Staleness   time.Duration
	Consistency string
}

func originOf(h http.Header) Origin {
	return Origin{
		Node: h.Get(wire.HeaderNode), Leader: h.Get(wire.HeaderLeader), Consistency: h.Get(wire.HeaderConsistency),
		Revision: transport.RevisionOf(h), Staleness: transport.StalenessOf(h),
	}
}

// StalenessUnknown stands for an unknown age of data.
const StalenessUnknown = time.Duration(1<<63 - 1)

// Query selects live leases, including draining and held (overdue, but spared in an outage) ones.
// The zero value selects all.
type Query struct {
	Service string
	Tags    []string          // all must match
	Meta    map[string]string // all must match
	Prefix  string            // of the id
	Owner   string            // devices and their children
	Parent  string
	State   string   // "alive", "draining" or "held"
	Fields  []string // to return; default all
	Limit   int      // per page; default 100, at most 1000
	Cursor  string   // the previous page's NextCursor

	// At or AtRevision lists the past, or fails with wire.CodeCompacted.
	At         time.Time
	AtRevision uint64
}

func (q Query) values() url.Values {
	v := url.Values{}
	setParam(v, "service", q.Service)
	setParam(v, "prefix", q.Prefix)
	setParam(v, "owner", q.Owner)
	setParam(v, "parent", q.Parent)
	setParam(v, "state", q.State)
	setParam(v, "fields", strings.Join(q.Fields, ","))
	setParam(v, "cursor", q.Cursor)
	setParam(v, "limit", max(q.Limit, 0))
	setParam(v, "at_revision", q.AtRevision)
	if !q.At.IsZero() {
		v.Set("at", q.At.UTC().Format(time.RFC3339Nano))
	}
	for _, tag := range q.Tags {
		v.Add("tag", tag)
	}
	for name, value := range q.Meta {
		v.Set("meta."+name, value)
	}
	return v
}

// setParam sets a parameter of a query, unless its value is zero.
func setParam[T comparable](v url.Values, name string, value T) {
	if value != *new(T) {
		v.Set(name, fmt.Sprint(value))
	}
}

// Alive returns one page of leases, sorted by id. To find instances repeatedly, use [Client.View].
func (c *Client) Alive(ctx context.Context, q Query, how ...ReadOption) (*wire.AlivePage, error) {
	return readJSON[wire.AlivePage](ctx, c, wire.PathAlive, q.values(), how)
}

// AliveAll iterates over all pages of [Client.Alive], up to the first error.
func (c *Client) AliveAll(ctx context.Context, q Query, how ...ReadOption) iter.Seq2[wire.Lease, error] {
	// The cursor is an id, so an id that is alive during the whole iteration comes exactly once.
	return readPages(ctx, c, wire.PathAlive, q, how, func(p *wire.AlivePage) ([]wire.Lease, string) {
		return p.Alive, p.NextCursor
	})
}

// Lease reads the lease of an id. An ended lease has its end record in Certificate. An unknown id
// fails with wire.CodeLeaseNotFound.
func (c *Client) Lease(ctx context.Context, id string, how ...ReadOption) (*wire.Lease, error) {
	return readJSON[wire.Lease](ctx, c, call.LeasePath(id), url.Values{}, how)
}

// GrantOptions are the options of [Client.Grant].
type GrantOptions struct {
	Key       string // idempotency key, which allows retries
	Exclusive bool   // fail with wire.CodeIDTaken instead of replacing a live lease
}

// Grant registers an id, or a new one if id is "", and does not renew the lease; [Client.Register]
// does. A port without an address gets this machine's.
func (c *Client) Grant(ctx context.Context, id string, reg wire.Registration, o GrantOptions) (*wire.Grant, error) {
	if err := c.checkUsable(); err != nil {
		return nil, err
	}
	reg.Address, reg.Port = splitAddress(reg.Address, reg.Port)
	reg.Address = c.orOwnAddress(ctx, reg.Address, reg.Port, c.transport.Endpoints)
	return callJSON[wire.Grant](ctx, c, grantCall(id, o), reg)
}

func grantCall(id string, o GrantOptions) transport.Call {
	k := transport.Call{
		Method: http.MethodPut, Path: call.LeasePath(id), Header: http.Header{}, Repeat: o.Key != "",
		Op: wire.OpRegister, About: id,
	}
	if id == "" {
		k.Method, k.Path = http.MethodPost, wire.PathLeases
	}
	if o.Key != "" {
		k.Header.Set(transport.HeaderKey, o.Key)
	}
	if o.Exclusive {
		k.Header.Set(transport.HeaderIfNone, anythingPresent)
	}
	return k
}

// heartbeat renews a lease once. Sending the same seq again does no harm and does not
// extend the lease.
func (c *Client) heartbeat(ctx context.Context, id string, beat wire.Heartbeat) (*wire.Renewed, error) {
	return callJSON[wire.Renewed](ctx, c, heartbeatCall(id), beat)
}

func heartbeatCall(id string) transport.Call {
	return transport.Call{
		Method: http.MethodPost, Path: call.LeasePath(id) + "/heartbeat", Repeat: true,
		Op: wire.OpHeartbeat, About: id, Priority: transport.ForRenewal,
	}
}

// Release ends the lease with this epoch and returns its end record. It is idempotent.
func (c *Client) Release(ctx context.Context, id string, epoch uint64) (*wire.Certificate, error) {
	return callJSON[wire.Certificate](ctx, c, releaseCall(id, epoch), nil)
}

// ReleaseFailed is [Client.Release] for a holder that has failed.
func (c *Client) ReleaseFailed(ctx context.Context, id string, epoch uint64, reason string) (*wire.Certificate, error) {
	return c.release(ctx, releaseCall(id, epoch), epoch, &reason)
}

// release sends a releaseCall, with the reason of a failure unless that is nil.
func (c *Client) release(ctx context.Context, k transport.Call, epoch uint64, failure *string) (*wire.Certificate, error) {
	if failure != nil {
		reason := publicReason(*failure)
		quoted, _ := json.Marshal(reason) // every string can be encoded
		k.Query = url.Values{"epoch": k.Query["epoch"], "failed": {"true"}, "reason": {reason}}
		k.Fields = fmt.Appendf(nil, `{"epoch":%d,"failed":true,"reason":%s}`, epoch, quoted)
	}
	return callJSON[wire.Certificate](ctx, c, k, nil)
}

func releaseCall(id string, epoch uint64) transport.Call {
	return transport.Call{
		Method: http.MethodDelete, Path: call.LeasePath(id), Query: url.Values{"epoch": {strconv.FormatUint(epoch, 10)}},
		Repeat: true, Priority: transport.ForRelease, Op: wire.OpLeave, About: id, Fields: fmt.Appendf(nil, `{"epoch":%d}`, epoch),
	}
}

// patch changes the fields that the patch sets, and returns the lease.
func (c *Client) patch(ctx context.Context, id string, patch wire.Patch) (*wire.Lease, error) {
	k := transport.Call{Method: http.MethodPatch, Path: call.LeasePath(id), Op: wire.OpUpdate, About: id}
	if patch.Choice != nil && patch.Choice.Status != "" && c.checkUsable() == nil {
		choice := c.newChoice(*patch.Choice)
		patch.Choice = choice.toWire(c.clock)
		k.Remake = func() ([]byte, error) {
			patch.Choice = choice.toWire(c.clock)
			return json.Marshal(patch)
		}
	}
	return callJSON[wire.Lease](ctx, c, k, patch)
}

const (
	stateDraining   = "draining"
	anythingPresent = "*"
	paramView       = "view"
)

// PingOptions describe a job and its run. A zero field keeps the job's earlier setting.
type PingOptions struct {
	TTL     time.Duration // until the next ping; default wire.DefaultPingTTL
	Service string
	Address string
	Port    int
	Tags    []string          // replace all tags unless nil
	Meta    map[string]string // merged; an empty value removes its key

	Failed bool // ends the lease until the next ping
	Reason string

	Schedule    string        // cron expression, in place of TTL
	TZ          string        // such as Europe/Berlin; default this machine's or UTC, whichever the runs follow
	Grace       time.Duration // how late a run may be; default wire.DefaultJobGrace
	MaxDuration time.Duration // of a run; default Grace

	AwaitRetry bool // this failure counts only if no retry succeeds within Grace
}

// Ping registers or renews the lease of a periodic job, and names this host unless Meta has
// rollcall_host. It fails with wire.CodeSuperseded for an ordinary lease's id. A retry may record a
// failure twice.
func (c *Client) Ping(ctx context.Context, id string, o PingOptions) (*wire.Lease, error) {
	if c.checkUsable() == nil && c.mayNameHost() {
		o.Meta = hostname.AddTo(o.Meta, wire.MaxMetaPairs)
	}
	return sendPing[wire.Lease](ctx, c, id, call.LeasePath(id)+"/ping", o, nil)
}

// ReportRun records a run's start, or its end, which counts as a ping. run.Host defaults to this host.
// Set run.ID, so that retries are safe.
func (c *Client) ReportRun(ctx context.Context, id string, o PingOptions, run wire.RunReport) (*wire.Job, error) {
	if run.Once && run.FiredAt == 0 { // so that a late retry claims no later run
		run.FiredAt = wire.Time(time.Now().UnixMilli())
	}
	if run.Host == "" && c.checkUsable() == nil && c.mayNameHost() {
		run.Host = hostname.Name()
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
	if o.Schedule != "" && o.TZ == "" {
		v["zone"] = localzone.Candidates()
	}
	if o.Reason != "" {
		v.Set("reason", publicReason(o.Reason))
	}
	if o.Tags != nil && len(o.Tags) == 0 {
		v.Set("tag", "")
	}
	return v
}
