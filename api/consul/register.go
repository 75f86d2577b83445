package consul

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/consul/internal/definition"
	"github.com/rollcall/rollcall/internal/catalog"
)

func unknownService(id string) error {
	return refuse(http.StatusNotFound, "Unknown service ID %q. Ensure that the service ID is passed, not the service name.", id)
}

func (f *frontend) registerService(r *request) error {
	var body definition.Service
	if err := f.rules.Decode(r.body, &body, r.warn); err != nil {
		return err
	}
	replace, err := r.flag("replace-existing-checks")
	if err != nil {
		return err
	}
	reg, err := f.rules.ParseService(&body)
	if err != nil {
		return err
	}
	if reg.Skipped {
		r.warn("checks without a TTL are ignored")
	}
	key := catalog.ServiceKey(f.self, body.ID)
	if err := f.admitRegistration(r, key, body.ID, reg.Checks...); err != nil {
		return err
	}
	return f.backend.editRecord(r, f.store.Put, key, func(e *catalog.Edit) error {
		putRegistration(e, reg, f.self, replace)
		if body.Address == "" {
			e.Record.Host = f.backend.defaultHost(r)
		}
		return nil
	})
}

// putRegistration puts a service and its checks into a record. replace removes all other checks
// but maintenance.
func putRegistration(e *catalog.Edit, reg *definition.Registration, onNode string, replace bool) {
	putService(e, onNode, reg.Service)
	for _, c := range reg.Checks {
		e.Record.PutCheck(c)
		e.Restart = append(e.Restart, c.ID)
	}
	if replace {
		e.Record.Checks = slices.DeleteFunc(e.Record.Checks, func(c catalog.Check) bool {
			return !slices.Contains(e.Restart, c.ID) && c.ID != catalog.MaintenancePrefix+reg.Service.ID
		})
	}
}

// putService sets the service of a record, which keeps its checks unless it was a container's.
func putService(e *catalog.Edit, onNode string, s *catalog.Service) {
	if e.Record == nil || e.Record.Container != nil {
		e.Record = &catalog.Record{}
	}
	e.Record.OnNode, e.Record.Service, e.Record.Host, e.Record.FromFile = onNode, s, "", false
}

func (f *frontend) deregisterService(r *request) error {
	key := catalog.ServiceKey(f.self, r.name)
	if err := f.admitWrite(r, api.PermissionLeave, catalog.IDOfKey(key)); err != nil {
		return err
	}
	found := false
	err := f.backend.editRecord(r, f.store.Update, key, func(e *catalog.Edit) error {
		found, e.Record = found || e.Record != nil, nil
		return nil
	})
	if err == nil && !found {
		return unknownService(r.name)
	}
	return err
}

func (f *frontend) setServiceMaintenance(r *request) error {
	return f.setMaintenance(r, catalog.ServiceKey(f.self, r.name))
}

func nodeMaintenance(reason string) catalog.Check {
	return catalog.Check{ID: catalog.NodeMaintenance, Name: "Node Maintenance Mode", Type: "maintenance", Notes: reason}
}

// setMaintenance adds a critical check to the record of a service or a node, or removes it.
func (f *frontend) setMaintenance(r *request, key string) error {
	if r.params.Get("enable") == "" {
		return badRequest("Missing value for enable")
	}
	enable, err := r.flag("enable")
	if err != nil {
		return err
	}
	if err := f.admitWrite(r, api.PermissionRenew, catalog.IDOfKey(key)); err != nil {
		return err
	}
	reason := cmp.Or(catalog.CutOutput(r.params.Get("reason")), "No reason was given")
	return f.backend.editRecord(r, f.store.Update, key, func(e *catalog.Edit) error {
		if e.Record == nil {
			return unknownService(r.name)
		}
		c := nodeMaintenance(reason)
		if service := e.Record.Service; service != nil {
			c.ID, c.Name = catalog.MaintenancePrefix+service.ID, "Service Maintenance Mode"
		}
		if !enable {
			e.Record.RemoveCheck(c.ID)
		} else if e.Record.FindCheck(c.ID) == nil { // the first reason stays, as in Consul
			e.Record.PutCheck(c)
		}
		return nil
	})
}
