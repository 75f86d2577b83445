package agent

import (
	"context"
	"errors"
	"fmt"

	"github.com/rollcall/rollcall/api/consul"
	"github.com/rollcall/rollcall/internal/agent/servicefile"
	"github.com/rollcall/rollcall/internal/catalog"
)

// CheckServices reads and validates the services of a file or a directory, and counts them.
func CheckServices(path string) (int, error) {
	_, byID, err := readServices(path)
	return len(byID), err
}

// readServices returns the services in their order, and the place of each ID.
func readServices(path string) (services []servicefile.Service, byID map[string]string, err error) {
	if path == "" {
		return nil, nil, nil
	}
	if services, err = servicefile.Read(path); err != nil {
		return nil, nil, err
	}
	byID = make(map[string]string)
	var mistakes []error
	for _, s := range services {
		switch id, err := consul.CheckFileService(s.Body); {
		case err != nil:
			mistakes = append(mistakes, fmt.Errorf("%s: %w", s.Place, err))
		case byID[id] != "":
			mistakes = append(mistakes, fmt.Errorf("%s: the service at %s has the ID %q, too: give each an id of its own", s.Place, byID[id], id))
		default:
			byID[id] = s.Place
		}
	}
	return services, byID, errors.Join(mistakes...)
}

// Reload makes the services that came from files agree with the files. If a file has a mistake, it
// changes nothing.
func (a *Agent) Reload(ctx context.Context) error {
	a.reloads.Lock()
	defer a.reloads.Unlock()
	err := a.applyServices(ctx)
	a.metrics.noteReload(err)
	return err
}

func (a *Agent) applyServices(ctx context.Context) error {
	services, byID, err := readServices(a.cfg.Services)
	if err != nil {
		return err
	}
	var failures []error
	for key, r := range a.store.Snapshot().Records {
		if r.FromFile && byID[r.Service.ID] == "" {
			failures = append(failures, a.store.Update(ctx, key, func(e *catalog.Edit) error {
				if e.Record != nil && e.Record.FromFile {
					e.Record = nil
				}
				return nil
			}))
		}
	}
	for _, s := range services {
		if err := a.api.PutFileService(ctx, s.Body); err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", s.Place, err))
		}
	}
	return errors.Join(failures...)
}
