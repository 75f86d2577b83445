package consul

import (
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
)

// heldPrefix begins the output of a check that would pass if its lease were not held.
const heldPrefix = "held: "

// isStandby reports whether a check stands for a hold with the option "fallback".
func (c healthCheck) isStandby() bool {
	return c.Status != catalog.Critical && strings.HasPrefix(c.Output, heldPrefix) && wire.IsFallback(c.Output)
}

func (e serviceEntry) isStandby() bool { return slices.ContainsFunc(e.Checks, healthCheck.isStandby) }

func (e serviceEntry) setStandby(status string) {
	for i, c := range e.Checks {
		if c.isStandby() {
			e.Checks[i].Status = status
		}
	}
}

// demoteStandbys takes the entries that a query has found, in which standby checks pass. They remain
// so unless another instance passes, because many clients look at the statuses themselves.
func demoteStandbys(entries []serviceEntry, onlyPassing bool) []serviceEntry {
	if !slices.ContainsFunc(entries, func(e serviceEntry) bool { return !e.isStandby() && worstStatus(e.Checks) == catalog.Passing }) {
		return entries
	}
	if onlyPassing {
		return slices.DeleteFunc(entries, serviceEntry.isStandby)
	}
	for _, e := range entries {
		e.setStandby(catalog.Critical) // Traefik and consul-template can take a warning for healthy
	}
	return entries
}

// promoteStandbys lets the standby checks of those services pass that have no other passing instance
// in the view. Fabio finds its instances in a list of checks.
func (v *view) promoteStandbys(checks []healthCheck) {
	if !slices.ContainsFunc(checks, healthCheck.isStandby) {
		return
	}
	served := make(map[string]bool)
	for _, in := range v.instances {
		if worstStatus(v.entryOf(in).Checks) == catalog.Passing {
			served[in.service.Service] = true
		}
	}
	for i, c := range checks {
		if c.isStandby() && c.ServiceName != "" && !served[c.ServiceName] {
			checks[i].Status = catalog.Passing
		}
	}
}
