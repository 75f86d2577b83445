package consul

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/internal/catalog"
)

const (
	maxCheckID = 2 * maxName
	// minDeregisterAfter is Consul's documented minimum. Clients that ask for less rely on it
	// for the time until their first pass.
	minDeregisterAfter = time.Minute
)

// checkDefinition is a check as clients register it.
type checkDefinition struct {
	ID, CheckID, Name, ServiceID        string
	Status, Notes, Output               string
	TTL, DeregisterCriticalServiceAfter catalog.Duration

	HTTP, TCP, UDP, GRPC, H2PING, Script, OSService, AliasNode, AliasService string
	Args, ScriptArgs                                                         []string
}

// probes tells whether the agent would have to find out the status by itself.
func (d checkDefinition) probes() bool {
	return cmp.Or(d.HTTP, d.TCP, d.UDP, d.GRPC, d.H2PING, d.Script, d.OSService, d.AliasNode, d.AliasService) != "" ||
		len(d.Args)+len(d.ScriptArgs) > 0
}

func (d checkDefinition) isEmpty() bool {
	return d.TTL == 0 && d.DeregisterCriticalServiceAfter == 0 && !d.probes() && cmp.Or(d.CheckID, d.Name, d.Status) == ""
}

func (s *Server) parseTTLCheck(d checkDefinition) (catalog.Check, error) {
	c := catalog.Check{ID: d.CheckID, Name: d.Name, Status: d.Status, Notes: d.Notes, Type: "ttl", TTL: time.Duration(d.TTL)}
	if d.DeregisterCriticalServiceAfter > 0 {
		c.DeregisterAfter = max(time.Duration(d.DeregisterCriticalServiceAfter), minDeregisterAfter)
	}
	switch {
	case d.probes():
		return c, badRequest("Invalid check: rollcall does not probe services: register a check with only a TTL, and pass it")
	case c.TTL < s.cfg.MinTTL || c.TTL > s.cfg.MaxTTL:
		return c, badRequest("Invalid check: TTL must be from %v to %v", s.cfg.MinTTL, s.cfg.MaxTTL)
	case !fitsPath(c.ID):
		return c, badRequest("Invalid check ID: %s", pathRule)
	case c.ID == serfHealth || c.ID == catalog.NodeMaintenance || strings.HasPrefix(c.ID, catalog.MaintenancePrefix):
		return c, badRequest("Invalid check: the ID %q is reserved", c.ID)
	}
	return c, validateCheck(&c)
}

func validateCheck(c *catalog.Check) error {
	if !catalog.IsText(c.ID, maxCheckID) {
		return badRequest("Invalid check ID: want 1 to %d bytes without control characters", maxCheckID)
	}
	return validateStatus(cmp.Or(c.Status, catalog.Critical))
}

func validateStatus(status string) error {
	if !slices.Contains(catalog.Statuses, status) {
		return badRequest("Invalid check status %q: want passing, warning or critical", status)
	}
	return nil
}

func unknownCheck(id string) error {
	return refuse(http.StatusNotFound, "Unknown check ID %q. Ensure that the check ID is passed, not the check name.", id)
}

func (s *Server) registerCheck(r *request) error {
	var d checkDefinition
	if err := r.decodeBody(&d); err != nil {
		return err
	}
	if d.Name == "" {
		return badRequest("Missing check name")
	}
	d.CheckID = cmp.Or(d.ID, d.CheckID, d.Name)
	c, err := s.parseTTLCheck(d)
	if err != nil {
		return err
	}
	key := catalog.CheckPrefix + catalog.LeaseID(c.ID)
	if d.ServiceID != "" {
		key = catalog.ServiceKey("", d.ServiceID)
	}
	if err := s.admitRegistration(r, key, d.ServiceID, c); err != nil {
		return err
	}
	return s.putRecord(r.Context(), key, func(u *update) error {
		if u.Record == nil && d.ServiceID != "" {
			return unknownService(d.ServiceID)
		}
		u.Record, u.Restart = cmp.Or(u.Record, &catalog.Record{}), []string{c.ID}
		u.Record.PutCheck(c)
		return nil
	})
}

// admitRegistration admits the registration of a record with checks. A check with the default
// ID of another service's check would keep that service out, so the token must cover it, too.
func (s *Server) admitRegistration(r *request, key, serviceID string, checks ...catalog.Check) error {
	for _, c := range checks {
		if other, ok := strings.CutPrefix(c.ID, "service:"); ok && !strings.HasPrefix(other+":", serviceID+":") {
			if err := s.authorize(r, api.PermissionRegister, catalog.LeaseID(other)); err != nil {
				return err
			}
		}
	}
	return s.admitWrite(r, api.PermissionRegister, catalog.IDOfKey(key))
}

// admitCheckWrite admits a write to the check that the path names, and returns the key of its record.
func (s *Server) admitCheckWrite(r *request, permission string) (key string, err error) {
	err = s.admitWriteOn(r, permission, func() (string, bool) {
		key = s.findCheckKey("", r.name)
		return catalog.IDOfKey(key), key != ""
	})
	if err == nil && key == "" {
		err = unknownCheck(r.name)
	}
	return key, err
}

func (s *Server) deregisterCheck(r *request) error {
	key, err := s.admitCheckWrite(r, api.PermissionLeave)
	if err != nil {
		return err
	}
	return s.removeCheck(r.Context(), key, r.name)
}

func (s *Server) removeCheck(ctx context.Context, key, id string) error {
	return s.updateRecord(ctx, key, func(u *update) error {
		if strings.HasPrefix(key, catalog.CheckPrefix) {
			u.Record = nil
		} else if u.Record != nil {
			u.Record.RemoveCheck(id)
		}
		return nil
	})
}

func (s *Server) reportWithNote(status string) handler {
	return func(r *request) error { return s.reportStatus(r, status, r.params.Get("note")) }
}

func (s *Server) updateCheck(r *request) error {
	var body struct{ Status, Output string }
	if err := r.decodeBody(&body); err != nil {
		return err
	}
	if err := validateStatus(body.Status); err != nil {
		return err
	}
	return s.reportStatus(r, body.Status, body.Output)
}

// reportStatus sets the status of a TTL check and restarts its TTL. If status and output stay the
// same, that is one renewal and nothing else.
func (s *Server) reportStatus(r *request, status, output string) error {
	key, err := s.admitCheckWrite(r, api.PermissionRenew)
	if err != nil {
		return err
	}
	var first *catalog.Check // as the first attempt found it
	return s.updateRecord(r.Context(), key, func(u *update) error {
		c := u.Record.FindCheck(r.name)
		switch {
		case c == nil:
			return unknownCheck(r.name)
		case c.TTL == 0:
			return badRequest("Check %q has no TTL", r.name)
		case first == nil:
			first = new(*c)
		}
		u.Restart = []string{c.ID}
		// If a concurrent report of the same status won, this one counts as the earlier of the two.
		if overtaken := !c.Expired && c.Status == status && c.Output != first.Output; !overtaken {
			c.Status, c.Output, c.Expired = status, catalog.CutOutput(output), false
		}
		return nil
	})
}
