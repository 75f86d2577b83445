package node

import "github.com/rollcall/rollcall/api"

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
