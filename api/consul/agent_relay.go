package consul

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
)

// statusWithin is how long an agent waits for the cluster to name its leader or peers.
const statusWithin = 2 * time.Second

func (a *Agent) relayWrite(r *request) error {
	if err := a.authorize(r, api.PermissionRegister, anyID); err != nil {
		return err
	}
	return a.relay(r.Context(), r)
}

// relayLeader names no leader while the cluster is out of reach. It must not fail then: the health
// endpoint of a Spring service asks for the leader, and the service would turn critical.
func (a *Agent) relayLeader(r *request) error {
	if leader, _, _ := a.own.Link.Contact(); leader && a.relayStatus(r) == nil {
		return nil
	}
	return a.writeJSON(r, "")
}

func (a *Agent) relayStatus(r *request) error {
	ctx, cancel := context.WithTimeout(r.Context(), statusWithin)
	defer cancel()
	return a.relay(ctx, r)
}

// relay lets the cluster answer a request, with the agent's token.
func (a *Agent) relay(ctx context.Context, r *request) error {
	path := *r.URL
	r.params.Del("token")
	path.RawQuery = r.params.Encode()
	res, err := a.own.Link.Relay(ctx, wire.Relay{Method: r.Method, Path: path.RequestURI(), Body: string(r.body), Node: a.self})
	if _, refused := errors.AsType[*wire.Problem](err); err != nil && !refused {
		err = fmt.Errorf("%w: %w", api.ErrNoLeader, err)
	}
	if err != nil {
		return err
	}

	refusedCatalogWrite := res.Status == http.StatusForbidden && strings.HasPrefix(path.Path, "/v1/catalog/")
	if refusedCatalogWrite && res.Subcode != wire.SubcodeBoundToServices {
		return refuse(res.Status, "Permission denied: writes under /v1/catalog need an agent whose token was created with --id '*'. "+
			"Register under /v1/agent instead, or send the request to the Consul port of a server")
	}
	if res.Status >= http.StatusBadRequest {
		return refuse(res.Status, "%s", res.Body)
	}
	r.write(res.Status, cmp.Or(res.ContentType, plainText), []byte(res.Body))
	return nil
}
