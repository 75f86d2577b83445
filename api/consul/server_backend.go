package consul

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"net/url"
	"strconv"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/internal/catalog"
)

// This file makes a Server a backend. Its node of /v1/agent is the shared node, whose records are
// in the registry.

// maxLead is how far a short index from a node that is merely quicker can be ahead.
const maxLead = 100_000

func (s *Server) addRoutes(mux *http.ServeMux) {
	for path, serve := range map[string]handler{
		"status/leader":       s.getLeader,
		"status/peers":        s.getPeers,
		"catalog/datacenters": s.getDatacenters,
	} {
		mux.Handle("GET /v1/"+path, s.handlerOf(serve))
	}
	for path, serve := range map[string]handler{
		"agent/maintenance":           refuseNodeMaintenance,
		"agent/force-leave/{name...}": s.forceLeave,
		"catalog/register":            s.registerInCatalog,
		"catalog/deregister":          s.deregisterFromCatalog,
		"session/create":              s.createSession,
		"session/renew/{name...}":     s.renewSession,
		"session/destroy/{name...}":   s.destroySession,
	} {
		mux.Handle("PUT /v1/"+path, s.writeHandlerOf(serve))
	}
}

func refuseNodeMaintenance(*request) error {
	return refuse(http.StatusNotImplemented, "All clients of a server share one node: use /v1/agent/service/maintenance "+
		"for each service, or run `rollcall agent` on the machine and send this request to it")
}

// listFirstMembers returns the servers.
func (s *Server) listFirstMembers(ctx context.Context) (members []member, err error) {
	ctx, cancel := context.WithTimeout(ctx, writeWithin)
	defer cancel()
	c, err := s.node.Cluster(ctx)
	for _, n := range c.Nodes {
		host, portText, _ := net.SplitHostPort(n.GossipAddr) // a node without gossip has neither
		port, _ := strconv.ParseUint(portText, 10, 16)
		tags := map[string]string{"dc": s.cfg.Datacenter, "role": "consul"}
		members = append(members, member{Name: n.ID, Addr: host, Port: uint16(port), Tags: tags, Status: memberStatus[n.Gossip]})
	}
	return members, err
}

func (s *Server) prepareWrite(ctx context.Context) error { return s.catchUp(ctx) }

func (*Server) editRecord(r *request, edit editFunc, key string, change func(*catalog.Edit) error) error {
	return edit(r.Context(), key, change)
}

// keyOfCheck gives each check its own record, because all clients share the node.
func (*Server) keyOfCheck(id string) string { return catalog.CheckPrefix + catalog.LeaseID(id) }

// defaultHost returns the client's address, because the shared node is no machine. Other machines
// reach a client on loopback at this server's host.
func (s *Server) defaultHost(r *request) string {
	host, _, _ := net.SplitHostPort(r.RemoteAddr)
	if net.ParseIP(host).IsLoopback() {
		return cmp.Or(s.cfg.Host, host)
	}
	return host
}

func (s *Server) queryHandler(q queryRoute) handler {
	return func(r *request) error { return s.serveQuery(r, q) }
}

func (*Server) checkReadOptions(url.Values) error { return nil }

func (*Server) checkMirror(status api.Status, empty bool) error { return status.CheckDiscovery(empty) }

func (s *Server) isForeign(after, _ uint64) bool {
	return s.cfg.ShortIndexes && after > s.mirror.watchTopic(topicNothing).newest+maxLead
}

func (*Server) statusAfterFallback(status api.Status) api.Status { return status }
