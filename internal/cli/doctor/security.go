package doctor

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net/http/httptrace"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/render"
)

const (
	warnOfExpiryWithin = 14 * day
	maxNamedClients    = 20 // of one node
)

// adviceOperatorToken is the advice where the token keeps something from doctor.
const adviceOperatorToken = "run doctor with a token of the role operator or admin that is bound to no namespace"

// queryAccess asks the node what it makes of the token, and which clients are not secured
// yet. Some proxies hide that route; v.access stays nil then.
func (v *endpointReport) queryAccess(ctx context.Context, r *command.Client) {
	access, err := r.Admin().Access(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) {
		if conn, ok := info.Conn.(*tls.Conn); ok {
			v.tlsExpiry = wire.Time(conn.ConnectionState().PeerCertificates[0].NotAfter.UnixMilli())
		}
	}}))
	if err != nil {
		return
	}
	v.access = &access
	if access.Mode == wire.AccessOptional || access.Rotating {
		v.unsecured, v.unlisted = r.Admin().UnsecuredClients(ctx)
	}
}

// hasDeviceToken reports whether the node has accepted doctor's token as that of a device.
func (v *endpointReport) hasDeviceToken() bool {
	return v.access != nil && v.access.Token != nil && v.access.Token.Role == wire.RoleDevice
}

// hasSecret reports whether the node is known to run with a secret.
func (v *endpointReport) hasSecret() bool { return v.access != nil && v.access.Mode != wire.AccessOpen }

// checkRefusal returns the finding of an endpoint that refused doctor, or that doctor does
// not trust.
func (v *endpointReport) checkRefusal(r *command.Refusal) finding {
	if v.knownAs == "" {
		return finding{verdictFail, r.Check, "the node at " + v.addr + " " + r.Found, r.Advice}
	}
	found := fmt.Sprintf("node %s at %s %s", v.knownAs, v.addr, r.Found)
	if _, ok := errors.AsType[x509.HostnameError](v.err); ok { // a certificate of the user's own need not have this name
		return finding{verdictWarn, r.Check, found, "nothing, if clients use other names"}
	}
	return finding{verdictFail, r.Check, found, r.Advice}
}

// checkSecurity checks the secrets and certificates of the nodes, doctor's own token, and the clients.
func (e *examination) checkSecurity() []finding {
	var (
		token   *wire.Token
		clients []finding
		exposed []string
		byMode  = make(map[string][]string)
	)
	for _, name := range slices.Sorted(maps.Keys(e.nodes)) {
		v := e.nodes[name]
		if v.access == nil {
			continue
		}
		byMode[v.access.Mode] = append(byMode[v.access.Mode], name)
		if v.access.Mode == wire.AccessOpen && !v.access.LocalOnly {
			exposed = append(exposed, name)
		}
		if v.access.Token != nil {
			token = v.access.Token
		}
		if v.access.Mode == wire.AccessOptional || v.unlisted != nil {
			clients = append(clients, v.checkClients()...)
		}
		if v.access.Rotating && v.unlisted == nil {
			clients = append(clients, v.checkPins()...)
		}
	}
	out := checkModes(byMode, exposed)
	if token != nil {
		out = append(out, checkToken(token))
	}
	if token != nil && len(token.Namespaces) > 0 { // nodes show it neither their metrics nor their failing tasks
		out = append(out, finding{verdictWarn, "tasks", "the token is bound to a namespace, so receivers, backups and other background tasks are not checked", adviceOperatorToken})
	}
	return slices.Concat(out, e.checkTokensInUse(token), e.checkCertificates(), clients)
}

// checkCertificates checks the --tls-cert of each node, which doctor's own connection may not
// have used, and any other certificate that an endpoint presented, such as a proxy's.
func (e *examination) checkCertificates() (out []finding) {
	for _, v := range e.reports {
		var own wire.Time
		if v.access != nil {
			own = v.access.TLSCertExpiresAt
		}
		if own != 0 && e.nodes[v.node] == v {
			out = append(out, checkCertificate("the certificate of "+v.node+" (--tls-cert)", own))
		}
		if v.tlsExpiry != 0 && v.tlsExpiry != own && time.Until(v.tlsExpiry.Time()) < warnOfExpiryWithin {
			out = append(out, checkCertificate("the certificate at "+v.addr, v.tlsExpiry))
		}
	}
	return out
}

func checkCertificate(name string, expiry wire.Time) finding {
	const advice = "renew it; a node reloads --tls-cert and --tls-key without a restart"
	switch left := time.Until(expiry.Time()); {
	case left < 0:
		return finding{verdictFail, "tls", name + " expired at " + render.Minute(expiry), advice}
	case left < warnOfExpiryWithin:
		return finding{verdictWarn, "tls", name + " expires soon, at " + render.Minute(expiry), advice}
	}
	return finding{verdictOK, "tls", name + " expires at " + render.Minute(expiry), ""}
}

// checkModes judges the names of the nodes, which are grouped by their wire.Access.Mode.
// exposed has the nodes without a secret that serve other machines.
func checkModes(byMode map[string][]string, exposed []string) (out []finding) {
	if open := strings.Join(byMode[wire.AccessOpen], ", "); open != "" {
		if len(byMode) == 1 {
			return []finding{checkExposure(open, exposed)}
		}
		out = append(out, finding{
			verdictFail, "secret", "no secret on " + open + ", while other nodes have one",
			"restart each with --secret-file and the --secret-mode of the others",
		})
	}
	if optional := strings.Join(byMode[wire.AccessOptional], ", "); optional != "" {
		out = append(out, finding{
			verdictWarn, "secret", "requests without a token still have all rights on " + optional,
			"once all nodes run with --secret-mode prefer and every client has https and a token, restart them with require",
		})
	}
	if required := strings.Join(byMode[wire.AccessRequired], ", "); required != "" {
		out = append(out, finding{verdictOK, "secret", "TLS and tokens are required on " + required, ""})
	}
	return out
}

// checkExposure judges a cluster in which no node has a secret.
func checkExposure(nodes string, exposed []string) finding {
	if len(exposed) == 0 {
		return finding{verdictOK, "secret", "no secret on " + nodes + ": only programs on that machine have access, which includes a proxy that adds no header", ""}
	}
	return finding{
		verdictWarn, "secret", "no secret on " + strings.Join(exposed, ", ") + ": everybody who reaches a node can read, change and erase all data",
		"let only a trusted network reach the nodes, or run rollcall secret new, and restart each with --secret-file and --secret-mode permit, then prefer, then require",
	}
}

func checkToken(token *wire.Token) finding {
	found := fmt.Sprintf("token %s has the role %s", token.ID, render.Role(token))
	if token.ExpiresAt == 0 {
		return finding{verdictOK, "token", found + " and does not expire", ""}
	}
	if time.Until(token.ExpiresAt.Time()) < warnOfExpiryWithin {
		return finding{verdictWarn, "token", found + " and expires soon, at " + render.Minute(token.ExpiresAt), command.AdviceNewToken}
	}
	return finding{verdictOK, "token", found + " and expires at " + render.Minute(token.ExpiresAt), ""}
}

// checkClients names the clients that the node would refuse with --secret-mode require.
func (v *endpointReport) checkClients() []finding {
	clients := v.unsecured.Clients
	switch {
	case clientsdk.IsDenied(v.unlisted):
		return []finding{{verdictWarn, "clients", "the token may not list the clients of " + v.node, adviceOperatorToken}}
	case v.unlisted != nil:
		return []finding{{verdictWarn, "clients", fmt.Sprintf("%s does not list its clients: %v", v.node, v.unlisted), command.AskNodes}}
	case len(clients) == 0:
		return []finding{{verdictOK, "clients", "all recent clients of " + v.node + " came with TLS and a token", ""}}
	}
	return v.listClients("clients", clients, v.unsecured.Truncated, "restart these clients with https and a token: --secret-mode require refuses them")
}

// checkPins names the clients that would stop trusting the node if it kept only its first secret.
func (v *endpointReport) checkPins() []finding {
	if len(v.unsecured.OldPins) == 0 {
		return []finding{{verdictOK, "pins", "no recent client of " + v.node + " pins a secret other than the first in its file", ""}}
	}
	return v.listClients("pins", v.unsecured.OldPins, v.unsecured.OldPinsTruncated,
		"keep the old secret until the new one is first in every node's file and these tokens pin it: "+
			"rollcall token repin, or rollcall secret show admin-token for the token "+wire.FirstTokenID)
}

// listClients returns warnings for a list that is not empty.
func (v *endpointReport) listClients(check string, clients []wire.UnsecuredClient, truncated bool, advice string) (out []finding) {
	for _, client := range clients[:min(len(clients), maxNamedClients)] {
		out = append(out, finding{verdictWarn, check, v.describeClient(client), ""})
	}
	if len(clients) > maxNamedClients || truncated {
		out = append(out, finding{verdictWarn, check, fmt.Sprintf("%s has more such clients: see GET %s", v.node, wire.PathUnsecured), ""})
	}
	out[len(out)-1].Do = advice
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
	if client.TokenID != "" {
		how = append(how, "with an old pin in token "+client.TokenID)
	}
	if client.Streams > 0 {
		return fmt.Sprintf("%s is connected to %s %s: %s", who, v.node, strings.Join(how, " and "), render.Count(uint64(client.Streams), "open stream"))
	}
	ago := max(0, time.Since(client.LastAt.Time())+v.skew).Round(time.Second)
	return fmt.Sprintf("%s came to %s %s: %s, the last %s ago", who, v.node, strings.Join(how, " and "), render.Count(client.Requests, "request"), render.Duration(ago))
}

const day = 24 * time.Hour
