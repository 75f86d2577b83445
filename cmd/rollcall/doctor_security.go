package main

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
)

const (
	warnOfExpiryWithin = 14 * day
	maxNamedClients    = 20 // of one node
)

// adviceOperatorToken is the advice where the token keeps something from doctor.
const adviceOperatorToken = "run doctor with a token of the role operator or admin that is bound to no namespace"

// queryAccess asks the node what it makes of the token, and which clients are not secured
// yet. Older nodes and some proxies do not answer that; v.access stays nil then.
func (v *endpointReport) queryAccess(ctx context.Context, r *clusterClient) {
	access, err := r.Access(ctx)
	if err != nil {
		return
	}
	v.access = &access
	if access.Mode == wire.AccessOptional {
		v.unsecured, v.unlisted = r.UnsecuredClients(ctx)
	}
}

// hasSecret reports whether the node is known to run with a secret.
func (v *endpointReport) hasSecret() bool { return v.access != nil && v.access.Mode != wire.AccessOpen }

// checkRefusal returns the finding of an endpoint that refused doctor, or that doctor does
// not trust.
func (v *endpointReport) checkRefusal(r *refusal) finding {
	if v.knownAs == "" {
		return finding{verdictFail, r.check, "the node at " + v.addr + " " + r.found, r.advice}
	}
	found := fmt.Sprintf("node %s at %s %s", v.knownAs, v.addr, r.found)
	if _, ok := errors.AsType[x509.HostnameError](v.err); ok { // a certificate of the user's own need not have this name
		return finding{verdictWarn, r.check, found, "nothing, if clients use other names"}
	}
	return finding{verdictFail, r.check, found, r.advice}
}

// checkSecurity checks the secrets of the nodes, doctor's own token, and the clients.
func (e *examination) checkSecurity() []finding {
	var (
		token   *wire.Token
		clients []finding
		byMode  = make(map[string][]string)
	)
	for _, name := range slices.Sorted(maps.Keys(e.nodes)) {
		v := e.nodes[name]
		if v.access == nil {
			continue
		}
		byMode[v.access.Mode] = append(byMode[v.access.Mode], name)
		if v.access.Token != nil {
			token = v.access.Token
		}
		if v.access.Mode == wire.AccessOptional {
			clients = append(clients, v.checkClients()...)
		}
	}
	out := checkModes(byMode)
	if token != nil {
		out = append(out, checkToken(token))
	}
	return append(out, clients...)
}

// checkModes judges the names of the nodes, which are grouped by their wire.Access.Mode.
func checkModes(byMode map[string][]string) (out []finding) {
	if open := strings.Join(byMode[wire.AccessOpen], ", "); open != "" {
		if len(byMode) == 1 {
			return []finding{{verdictOK, "secret", "no secret on " + open + ": every client has all rights (fine on a trusted network)", ""}}
		}
		out = append(out, finding{
			verdictFail, "secret", "no secret on " + open + ", while other nodes have one",
			"restart each with --secret-file and the --secret-mode of the others",
		})
	}
	if optional := strings.Join(byMode[wire.AccessOptional], ", "); optional != "" {
		out = append(out, finding{
			verdictWarn, "secret", "requests without a token still have all rights on " + optional,
			"restart all nodes with --secret-mode prefer, and with require when every client has https and a token",
		})
	}
	if required := strings.Join(byMode[wire.AccessRequired], ", "); required != "" {
		out = append(out, finding{verdictOK, "secret", "TLS and tokens are required on " + required, ""})
	}
	return out
}

func checkToken(token *wire.Token) finding {
	found := fmt.Sprintf("token %s has the role %s", token.ID, token.Role)
	if token.ExpiresAt == 0 {
		return finding{verdictOK, "token", found + " and does not expire", ""}
	}
	if time.Until(token.ExpiresAt.Time()) < warnOfExpiryWithin {
		return finding{verdictWarn, "token", found + " and expires soon, at " + formatMinute(token.ExpiresAt), adviceNewToken}
	}
	return finding{verdictOK, "token", found + " and expires at " + formatMinute(token.ExpiresAt), ""}
}

// checkClients names the clients that the node would refuse with --secret-mode require.
func (v *endpointReport) checkClients() (out []finding) {
	clients := v.unsecured.Clients
	switch {
	case clientsdk.IsDenied(v.unlisted):
		return []finding{{verdictWarn, "clients", "the token may not list the clients of " + v.node, adviceOperatorToken}}
	case v.unlisted != nil:
		return []finding{{verdictWarn, "clients", fmt.Sprintf("%s does not list its clients: %v", v.node, v.unlisted), askNodes}}
	case len(clients) == 0:
		return []finding{{verdictOK, "clients", "all recent clients of " + v.node + " came with TLS and a token", ""}}
	}
	for _, client := range clients[:min(len(clients), maxNamedClients)] {
		out = append(out, finding{verdictWarn, "clients", v.describeClient(client), ""})
	}
	if len(clients) > maxNamedClients || v.unsecured.Truncated {
		out = append(out, finding{verdictWarn, "clients", fmt.Sprintf("%s has more such clients: see GET %s", v.node, wire.PathUnsecured), ""})
	}
	out[len(out)-1].Do = "restart these clients with https and a token: --secret-mode require refuses them"
	return out
}

func (v *endpointReport) describeClient(client wire.UnsecuredClient) string {
	who := client.Address
	if client.ID != "" {
		who += " (" + client.ID + ")"
	}
	var how []string
	if client.PlainText {
		how = append(how, "in plain text")
	}
	if client.NoToken {
		how = append(how, "without a token")
	}
	ago := max(0, time.Since(client.LastAt.Time())+v.skew).Round(time.Second)
	return fmt.Sprintf("%s came to %s %s: %s, the last %s ago", who, v.node, strings.Join(how, " and "), formatCount(client.Requests, "request"), formatDuration(ago))
}
