package node

import (
	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
)

// SetRates replaces Config.Rates on all ports, for open connections and sessions too. It may be
// called at any time after Open, from any goroutine. The caller validates the settings.
func (n *Node) SetRates(r api.Rates) {
	n.reloadedRates.Store(&r)
	n.api.SetRates(r)
}

// SetAllowedOrigins is like SetRates for Security.AllowedOrigins, but open sessions and watches continue.
func (n *Node) SetAllowedOrigins(origins []string) {
	n.reloadedOrigins.Store(&origins)
	n.api.SetAllowedOrigins(origins)
}

// describeSettings returns the settings in force.
func (n *Node) describeSettings() []wire.Setting {
	c := n.cfg
	if rates := n.reloadedRates.Load(); rates != nil {
		c.Rates = *rates
	}
	if specs := n.reloadedNotify.Load(); specs != nil {
		c.Notify = *specs
	}
	if origins := n.reloadedOrigins.Load(); origins != nil {
		c.Security.AllowedOrigins = *origins
	}
	return c.Describe()
}
