package node

import (
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/node/config"
)

func TestNodeShowsTheSettingsInForce(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		r := c.startNodeAt("n1", testHost(1), config.Config{
			BootstrapExpect: 1, AllowedHosts: []string{"a.example", "https://me:marker@b.example"},
			Protection: []config.Protection{{Service: "marker", Threshold: 0.25}},
		})
		c.awaitReady()
		r.SetRates(api.Rates{OwnerRequests: 7})
		body := string(c.mustRequest(r, "GET", wire.PathSettings, nil, 200).body)
		for _, want := range []string{`"owner-rate","value":"7"`, `"backup-interval","value":"6h0m0s"`, "a.example (hidden)b.example", "Threshold:0.25"} {
			if !strings.Contains(body, want) {
				t.Errorf("%s is missing in %s", want, body)
			}
		}
		if strings.Contains(body, "marker") {
			t.Errorf("a password or a service's name is in %s", body)
		}
	})
}
