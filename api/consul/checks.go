package consul

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/consul/internal/definition"
	"github.com/rollcall/rollcall/internal/catalog"
)

func unknownCheck(id string) error {
	return refuse(http.StatusNotFound, "Unknown check ID %q. Ensure that the check ID is passed, not the check name.", id)
}

func (f *frontend) registerCheck(r *request) error {
	var d definition.Check
	if err := f.rules.Decode(r.body, &d, r.warn); err != nil {
		return err
	}
	c, err := f.rules.ParseCheck(d)
	if err != nil {
		return err
	}
	key := f.backend.keyOfCheck(c.ID)
	if d.ServiceID != "" {
		key = catalog.ServiceKey(f.self, d.ServiceID)
	}
	if err := f.admitRegistration(r, key, d.ServiceID, c); err != nil {
		return err
	}
	return f.backend.editRecord(r, f.store.Put, key, func(e *catalog.Edit) error {
		if e.Record == nil && d.ServiceID != "" {
			return unknownService(d.ServiceID)
		}
		e.Record, e.Restart = cmp.Or(e.Record, &catalog.Record{}), []string{c.ID}
		e.Record.PutCheck(c)
		return nil
	})
}

// admitRegistration admits the registration of a record with checks. A check with the default
// ID of another service's check would keep that service out, so the token must cover it, too.
func (f *frontend) admitRegistration(r *request, key, serviceID string, checks ...catalog.Check) error {
	for _, c := range checks {
		if other, ok := strings.CutPrefix(c.ID, "service:"); ok && !strings.HasPrefix(other+":", serviceID+":") {
			if err := f.authorize(r, api.PermissionRegister, catalog.LeaseID(other)); err != nil {
				return err
			}
		}
	}
	return f.admitWrite(r, api.PermissionRegister, catalog.IDOfKey(key))
}

// admitCheckWrite admits a write to the check that the path names, and returns the key of its record.
func (f *frontend) admitCheckWrite(r *request, permission string) (key string, err error) {
	err = f.admitWriteOn(r, permission, func() (string, bool) {
		key = f.store.FindCheckKey(r.name)
		return catalog.IDOfKey(key), key != ""
	})
	if err == nil && key == "" {
		err = unknownCheck(r.name)
	}
	return key, err
}

func (f *frontend) deregisterCheck(r *request) error {
	key, err := f.admitCheckWrite(r, api.PermissionLeave)
	if err != nil {
		return err
	}
	return f.backend.editRecord(r, f.store.Update, key, removeCheck(key, r.name))
}

// removeCheck returns the change that removes a check from the record with a key.
func removeCheck(key, id string) func(*catalog.Edit) error {
	return func(e *catalog.Edit) error {
		if strings.HasPrefix(key, catalog.CheckPrefix) {
			e.Record = nil
		} else if e.Record != nil {
			e.Record.RemoveCheck(id)
		}
		return nil
	}
}

func (f *frontend) reportWithNote(status string) handler {
	return func(r *request) error { return f.reportStatus(r, status, r.params.Get("note")) }
}

func (f *frontend) updateCheck(r *request) error {
	var body struct{ Status, Output string }
	if err := f.rules.Decode(r.body, &body, r.warn); err != nil {
		return err
	}
	if err := definition.ValidateStatus(body.Status); err != nil {
		return err
	}
	return f.reportStatus(r, body.Status, body.Output)
}

// reportStatus sets the status of a TTL check and restarts its TTL. If status and output stay the
// same, that is one renewal and nothing else.
func (f *frontend) reportStatus(r *request, status, output string) error {
	key, err := f.admitCheckWrite(r, api.PermissionRenew)
	if err != nil {
		return err
	}
	var first *catalog.Check // as the first attempt found it
	return f.backend.editRecord(r, f.store.Update, key, func(e *catalog.Edit) error {
		c := e.Record.FindCheck(r.name)
		switch {
		case c == nil:
			return unknownCheck(r.name)
		case c.TTL == 0:
			return badRequest("Check %q has no TTL", r.name)
		case first == nil:
			first = new(*c)
		}
		e.Restart = []string{c.ID}
		// If a concurrent report of the same status won, this one counts as the earlier of the two.
		if overtaken := !c.Expired && c.Status == status && c.Output != first.Output; !overtaken {
			c.Status, c.Output, c.Expired = status, c.FitOutput(output), false
		}
		return nil
	})
}
