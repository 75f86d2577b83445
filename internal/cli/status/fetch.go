package status

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

var maxPage = strconv.Itoa(wire.MaxLimit)

// freshTimeout is how long the command waits for a summary that has all earlier writes. After that the shared
// summary has them too, unless the cluster is huge or has no leader.
const freshTimeout = 2 * time.Second

// clusterState is what any token learns about the cluster from a list of things.
type clusterState struct {
	Node        string      `json:"node"` // the one that has responded
	Leader      string      `json:"leader"`
	Quorum      bool        `json:"quorum"` // the node has heard from a leader just now
	StalenessMS int64       `json:"staleness_ms"`
	Voters      wire.Voters `json:"voters"`
}

// verdict begins or ends each JSON document.
type verdict struct {
	OK      bool         `json:"ok"` // the exit code is 0
	Cluster clusterState `json:"cluster"`
}

func newVerdict(cluster clusterState, trouble bool) verdict {
	return verdict{OK: cluster.Quorum && !trouble, Cluster: cluster}
}

// exitError returns the exit code without a message, because the output has the reason.
func (v verdict) exitError() error {
	switch {
	case v.OK:
		return nil
	case v.Cluster.Quorum:
		return &exit.Error{Code: exit.Failed}
	}
	return &exit.Error{Code: exit.NoQuorum}
}

// staleness explains why the output may be out of date.
func (s clusterState) staleness() string {
	if s.StalenessMS >= wire.Unknown {
		return s.Node + " has not caught up with a leader since it started"
	}
	return s.Node + " last heard from a leader " + span(s.StalenessMS) + " ago"
}

// firstPage returns the first page of things. Later requests go to the same node, and are at least as new. With
// --all-namespaces it moves the command and the query to a namespace that the token covers.
func (c *statusCommand) firstPage(ctx context.Context, r *command.Client, query url.Values) (*wire.Things, clusterState, error) {
	body, header, err := c.callFresh(ctx, r, query)
	if c.everywhere && errors.Is(err, wire.CodeForbidden) {
		if ns := coveredNamespace(ctx, r); ns != "" {
			c.NS = ns
			query.Set("ns", c.NS)
			body, header, err = c.callFresh(ctx, r, query)
		}
	}

	if err != nil {
		return nil, clusterState{}, err
	}

	page, err := command.DecodeResponse[wire.Things](body)
	if err != nil {
		return nil, clusterState{}, err
	}

	s := clusterState{Node: header.Get(wire.HeaderNode), Leader: header.Get(wire.HeaderLeader), Voters: page.Voters}
	s.StalenessMS, _ = strconv.ParseInt(header.Get(wire.HeaderStaleness), 10, 64)
	s.Quorum = s.Leader != "" && s.StalenessMS < command.StaleAfter.Milliseconds()
	return page, s, nil
}

// coveredNamespace returns a namespace to which the token is bound, or "". Even a list of all namespaces is requested in one.
func coveredNamespace(ctx context.Context, r *command.Client) string {
	if token := tryGet[wire.Access](ctx, r, wire.PathAccess, nil).Token; token != nil {
		return cmp.Or(token.Namespaces...)
	}
	return ""
}

// callFresh asks for things with the consistency of the flags. Without flags it prefers a new summary, and settles
// for the one that the node has.
func (c *statusCommand) callFresh(ctx context.Context, r *command.Client, query url.Values) ([]byte, http.Header, error) {
	with := func(consistency url.Values) command.Request {
		maps.Copy(consistency, query)
		return command.Request{Path: wire.PathThings, Query: consistency}
	}

	if len(c.Query()) == 0 {
		brief, cancel := context.WithTimeout(ctx, freshTimeout)
		defer cancel()

		body, header, err := r.Call(brief, with(url.Values{"consistency": {"leader"}}))
		staleMayHelp := clientsdk.IsRetryable(err) && !transport.IsUnreachable(err)
		if err == nil || brief.Err() == nil && !staleMayHelp {
			return body, header, err
		}
	}
	return r.Call(ctx, with(c.Query()))
}

// eachPage visits the things of a first page, and then those of all further pages.
func eachPage(ctx context.Context, r *command.Client, query url.Values, page *wire.Things, visit func([]wire.Thing) error) (err error) {
	query = maps.Clone(query)
	for {
		if err := visit(page.Things); err != nil || page.NextCursor == "" {
			return err
		}

		query.Set("cursor", page.NextCursor)
		if page, err = get[wire.Things](ctx, r, wire.PathThings, query); err != nil {
			return err
		}
	}
}

// allThings returns the things of a first page and of all further pages.
func allThings(ctx context.Context, r *command.Client, query url.Values, first *wire.Things) ([]wire.Thing, error) {
	all := []wire.Thing{}
	err := eachPage(ctx, r, query, first, func(page []wire.Thing) error {
		all = append(all, page...)
		return nil
	})
	return all, err
}

func get[T any](ctx context.Context, r *command.Client, path string, query url.Values) (*T, error) {
	v, _, err := command.RequestJSON[T](ctx, r, command.Request{Path: path, Query: query})
	return v, err
}

// tryGet is get for details that the output can do without, such as those that the token may not read. After an
// error it returns a zero T.
func tryGet[T any](ctx context.Context, r *command.Client, path string, query url.Values) *T {
	v, _ := get[T](ctx, r, path, query)
	return cmp.Or(v, new(T))
}

func inNamespace(ns string) url.Values { return url.Values{"ns": {ns}} }
