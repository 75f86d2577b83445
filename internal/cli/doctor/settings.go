package doctor

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
)

// The settings that should be equal. Receivers and secrets have checks of their own.
var (
	// leaderSettings matter only on nodes that can lead.
	leaderSettings = strings.Fields(`raft-multiplier max-voters dead-node-after grow-after protection
		certificate-age certificate-max incident-age event-age event-max event-bytes
		mailbox-messages mailbox-bytes mail-bytes max-attempts tombstone-age tombstone-max dead-letter-max dead-letter-age
		owner-mail-bytes namespace-leases namespace-mail-bytes max-namespaces`)
	// requestSettings are applied by the node that takes a request.
	requestSettings = strings.Fields(`min-ttl max-ttl default-ttl max-ping-ttl max-body max-message
		owner-leases token-rate token-renewal-rate namespace-watches tenant-share
		consul-datacenter consul-namespace consul-node consul-short-indexes`)
)

// querySettings asks a node for its settings, which it gives without secrets.
func (v *endpointReport) querySettings(ctx context.Context, r *command.Client) {
	if v.hasSecret() && !slices.Contains(v.access.Permissions, "access:unsecured") {
		return // the refusal would show in the audit log
	}
	if got, _, err := command.RequestJSON[wire.NodeSettings](ctx, r, command.Request{Path: wire.PathSettings}); err == nil {
		v.settings = make(map[string]string)
		for _, s := range got.Settings {
			v.settings[s.Name] = s.Value
		}
	}
}

// checkSettings warns of each setting that should be equal and is not.
func (e *examination) checkSettings(c *wire.Cluster) (out []finding) {
	for _, name := range slices.Concat(leaderSettings, requestSettings) {
		nodes := map[string][]string{}
		for _, n := range c.Nodes {
			if v := e.nodes[n.ID]; v != nil && v.settings[name] != "" && (n.Role != "edge" || slices.Contains(requestSettings, name)) {
				nodes[v.settings[name]] = append(nodes[v.settings[name]], n.ID)
			}
		}
		if len(nodes) > 1 {
			out = append(out, finding{
				verdictWarn, "settings", name + " differs: " + listByValue(nodes),
				"give these nodes the same value, or the cluster's behaviour depends on which node leads or takes a request",
			})
		}
	}
	return out
}

// listByValue formats groups of nodes: "1 on n1, n2; 10 on n3".
func listByValue(nodes map[string][]string) string {
	var parts []string
	for _, value := range slices.Sorted(maps.Keys(nodes)) {
		parts = append(parts, value+" on "+strings.Join(nodes[value], ", "))
	}
	return strings.Join(parts, "; ")
}
