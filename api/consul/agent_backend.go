package consul

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/internal/catalog"
)

// This file makes an Agent a backend. It has the records of its own node, and reaches the cluster
// through its Link.

// flushWithin is how long a write to an agent waits for the cluster.
const flushWithin = time.Second

func (a *Agent) addRoutes(mux *http.ServeMux) {
	for path, serve := range map[string]handler{
		"status/leader":       a.relayLeader,
		"status/peers":        a.relayStatus,
		"catalog/datacenters": func(r *request) error { return a.writeJSON(r, []string{a.cfg.Datacenter}) },
	} {
		mux.Handle("GET /v1/"+path, a.handlerOf(serve))
	}
	mux.Handle("PUT /v1/agent/maintenance", a.writeHandlerOf(func(r *request) error { return a.setMaintenance(r, catalog.NodeKey(a.self)) }))
	for _, path := range []string{"agent/force-leave/", "catalog/register", "catalog/deregister", "session/create", "session/renew/", "session/destroy/"} {
		mux.Handle("PUT /v1/"+path, a.writeHandlerOf(a.relayWrite))
	}
}

// listFirstMembers returns the agent itself.
func (a *Agent) listFirstMembers(context.Context) ([]member, error) {
	return []member{memberOf(a.describeSelf(a.own.Local.Snapshot()).shown, false)}, nil
}

// prepareWrite needs no leader, because an agent is the authority on its own node.
func (*Agent) prepareWrite(context.Context) error { return nil }

// editRecord waits briefly for the cluster, so that the client finds its change in the catalog. The
// write succeeds in any case, because the agent keeps trying.
func (a *Agent) editRecord(r *request, edit editFunc, key string, change func(*catalog.Edit) error) error {
	if a.mayOnlyRepeat(r) {
		return a.refuseChange(key, change)
	}

	changed := false
	err := edit(r.Context(), key, func(e *catalog.Edit) error {
		err := change(e)
		changed = !e.Record.EqualButOutput(e.Stored)
		return err
	})
	if changed {
		a.mirror.syncOwn()
	}
	if leader, _, _ := a.own.Link.Contact(); err != nil || leader && !changed {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), flushWithin)
	defer cancel()
	if err := a.own.Link.Flush(ctx); err != nil {
		a.mirror.syncOwn() // the record may be refused
		if ctx.Err() != nil {
			err = fmt.Errorf("no response within %v", flushWithin)
		}
		r.warn("the agent has the change, but the cluster has not accepted it: " + err.Error())
	}
	return nil
}

func (a *Agent) keyOfCheck(string) string { return catalog.NodeKey(a.self) }

// defaultHost returns no host: the service has the address of the agent's node.
func (*Agent) defaultHost(*request) string { return "" }

func (a *Agent) queryHandler(q queryRoute) handler {
	if !q.own {
		return func(r *request) error { return a.serveQuery(r, q) }
	}
	return func(r *request) error { return a.serveOwnQuery(r, q) }
}

// serveOwnQuery answers a query from the agent's own records. As in Consul, it has no index.
func (a *Agent) serveOwnQuery(r *request, q queryRoute) error {
	q.source = ownSource{a}
	r.params.Del("index")
	if _, err := a.admitQuery(r, q); err != nil {
		return err
	}
	found, _, err := a.findAnswer(r, q, 0, api.Status{})
	if err == nil {
		err = a.countAnswer(r, found)
	}
	if err == nil {
		r.writeAnswer(found)
	}
	return err
}

// checkReadOptions refuses all that Consul refuses.
func (*Agent) checkReadOptions(params url.Values) error {
	switch maxStale, err := time.ParseDuration(cmp.Or(params.Get("max_stale"), "0")); {
	case err != nil:
		return badRequest("Invalid max_stale value %q", params.Get("max_stale"))
	case !params.Has("consistent"):
	case params.Has("stale") || maxStale > 0:
		return errStaleAndConsistent
	case params.Has("cached"):
		return badRequest("Cannot specify ?cached with ?consistent")
	}
	return nil
}

// checkMirror accepts a catalog of any age, because the agent's clients have nobody else to ask.
func (*Agent) checkMirror(status api.Status, _ bool) error {
	if status.CheckDiscovery(false) != nil {
		return fmt.Errorf("%w: this agent has not reached the cluster yet; its log says why", api.ErrTooStale)
	}
	return nil
}

// isForeign treats every index above the current one as foreign, because it may count another process's own changes.
func (*Agent) isForeign(after, current uint64) bool { return after > current }

// statusAfterFallback names no leader: none has responded, although the link may not have noticed yet.
func (*Agent) statusAfterFallback(status api.Status) api.Status {
	status.Leader = ""
	return status
}

// describeSelf returns the agent's node as its own records describe it.
func (a *Agent) describeSelf(snapshot catalog.Snapshot) *node {
	r := snapshot.Records[catalog.NodeKey(a.self)]
	return &node{shown: a.cfg.showNode(a.self, r.Node, catalog.Indexes{}), checks: r.Checks, byAgent: true}
}

// ownSource is the source of the queries that read an agent's own records. It needs no cluster.
type ownSource struct{ agent *Agent }

func (ownSource) check(api.Status, bool) error { return nil }

func (s ownSource) watch(*request, queryRoute, uint64) (position, error) {
	snapshot := s.agent.own.Local.Snapshot()
	return position{index: snapshot.Version, moved: snapshot.Changed}, nil
}

func (s ownSource) render(r *request, q queryRoute, _ *answer) (*answer, error) {
	snapshot := s.agent.own.Local.Snapshot()
	self := s.agent.describeSelf(snapshot)
	v := &view{cfg: &s.agent.cfg, index: snapshot.Version, hosts: []*instance{self.asHost()}}
	v.own = ownNode{shown: &self.shown, checks: self.checks, maintenanceStatus: "maintenance"}
	for _, record := range snapshot.Records {
		if record.Service != nil && (!q.byID || record.Service.ID == r.name) {
			v.instances = append(v.instances, &instance{service: record.Service.WithDefaultPort(), checks: record.Checks, node: self})
		}
	}
	v.sort()
	return s.agent.renderView(r, q, v)
}

// linkedCluster is the cluster as an agent sees it.
type linkedCluster struct{ link Link }

func (c linkedCluster) Await(ctx context.Context, level api.Consistency) error {
	if err := c.link.CatchUp(ctx, level == api.Linearizable); err != nil {
		return fmt.Errorf("%w: %w", api.ErrNoLeader, err)
	}
	return nil
}

func (c linkedCluster) Status() api.Status {
	leader, staleness, known := c.link.Contact()
	status := api.Status{Staleness: staleness, StalenessKnown: known, NeverCaughtUp: !known}
	if leader {
		status.Leader = "known" // an agent does not learn its name
	}
	return status
}
