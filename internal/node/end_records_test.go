package node

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/node/config"
)

// The floods also push out all events of the service, so that only end records know of it.
func TestDeadServiceOutlastsFloodsOfEnds(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		r := c.startSingleNode(config.Config{CertificateMax: 20, EventMax: 20})
		sleep(15 * time.Second) // the leader raises the rules level
		visit := func(ns string, body map[string]any, end string) {
			var g wire.Grant
			c.mustRequest(r, "POST", "/v1/leases?ns="+ns, body, 201).decodeInto(c.t, &g)
			c.mustRequest(r, "DELETE", fmt.Sprintf("/v1/leases/%s?ns=%s&epoch=%d%s", g.ID, ns, g.Epoch, end), nil, 200)
		}
		c.mustRequest(r, "PUT", "/v1/leases/pay-1?ns=shop", map[string]any{"service": "pay", "ttl_ms": 2000}, 201)
		visit("shop", map[string]any{"service": "report"}, "&failed=true")
		visit("shop", map[string]any{"service": "report"}, "") // makes up for the failure
		sleep(10 * time.Second)
		for range 30 {
			for _, ns := range []string{"shop", "chat"} {
				visit(ns, map[string]any{"owner": "ann"}, "")
				visit(ns, map[string]any{"lock": "busy"}, "")
				visit(ns, map[string]any{"service": "batch"}, "")
			}
			visit("chat", map[string]any{"service": "crashing"}, "&failed=true")
		}
		var overview wire.Overview
		c.mustRequest(r, "GET", wire.PathOverview+"?ns=shop", nil, 200).decodeInto(c.t, &overview)
		down := slices.DeleteFunc(overview.Services, func(s wire.ServiceHealth) bool { return s.Status != wire.StatusDown })
		if len(down) != 1 || down[0].Service != "pay" {
			c.t.Errorf("down are %+v, want only pay", down)
		}
		var dead wire.Lease
		if c.mustRequest(r, "GET", "/v1/leases/pay-1?ns=shop", nil, 200).decodeInto(c.t, &dead); dead.State != "expired" {
			c.t.Errorf("pay-1 is %s", dead.State)
		}
	})
}
