package agent

import (
	"context"
	"errors"
	"fmt"

	"github.com/rollcall/rollcall/api/consul"
	"github.com/rollcall/rollcall/internal/agent/servicefile"
	"github.com/rollcall/rollcall/internal/agent/state"
	"github.com/rollcall/rollcall/internal/catalog"
)

// fileService is a valid service with its file and line.
type fileService struct {
	*consul.FileService
	place string
}

// CheckServices reads and validates the services of a file or a directory, and counts them.
func CheckServices(path, node string) (int, error) {
	services, err := readServices(path)
	if err != nil {
		return 0, err
	}
	return len(services), tryServices(services, node, nil)
}

// Reload makes the services that came from files agree with the files. If a file has a mistake, it
// changes nothing. It takes no context, so that nobody can stop it halfway.
func (a *Agent) Reload() (err error) {
	a.reloads.Lock()
	defer a.reloads.Unlock()
	defer func() { a.metrics.noteReload(err) }()
	services, err := readServices(a.cfg.Services)
	if err != nil {
		return err
	}
	if err := tryServices(services, a.cfg.Node, a.store.Snapshot().Records); err != nil {
		return err
	}
	return applyServices(services, a.cfg.Node, a.store)
}

func readServices(path string) (services []fileService, err error) {
	if path == "" {
		return nil, nil
	}
	found, err := servicefile.Read(path)
	if err != nil {
		return nil, err
	}
	var mistakes []error
	places := make(map[string]string)
	claim := func(kind, id, place string) {
		if other := places[kind+id]; other != "" {
			mistakes = append(mistakes, fmt.Errorf("%s: a %s at %s has the ID %q, too: give each an id of its own", place, kind, other, id))
		}
		places[kind+id] = place
	}
	for _, s := range found {
		parsed, err := consul.ParseFileService(s.Body)
		if err != nil {
			mistakes = append(mistakes, fmt.Errorf("%s: %w", s.Place, err))
			continue
		}
		claim("service", parsed.ID, s.Place)
		for _, id := range parsed.CheckIDs { // the later service would take the check, and leave the other one unchecked
			claim("check", id, s.Place)
		}
		services = append(services, fileService{parsed, s.Place})
	}
	return services, errors.Join(mistakes...)
}

// tryServices applies the services to a copy of the records in a store that runs no checks. That
// finds what only a store refuses, such as a wrong target or too many probes.
func tryServices(services []fileService, node string, records map[string]*catalog.Record) error {
	trial, err := state.Open(state.Config{Node: node})
	if err != nil {
		return err
	}
	defer func() { _ = trial.Close() }() // it has no directory, so nothing can fail
	for key, r := range records {
		if err := trial.Update(context.Background(), key, func(e *catalog.Edit) error { e.Record = r; return nil }); err != nil {
			return err
		}
	}
	return applyServices(services, node, trial)
}

func applyServices(services []fileService, node string, store *state.Store) error {
	ctx, listed := context.Background(), make(map[string]bool)
	for _, s := range services {
		listed[s.ID] = true
	}
	var failures []error
	for key, r := range store.Snapshot().Records {
		if r.FromFile && !listed[r.Service.ID] {
			failures = append(failures, store.Update(ctx, key, func(e *catalog.Edit) error {
				if e.Record != nil && e.Record.FromFile {
					e.Record = nil
				}
				return nil
			}))
		}
	}
	for _, s := range services {
		err := store.Put(ctx, catalog.ServiceKey(node, s.ID), func(e *catalog.Edit) error { s.ApplyTo(e, node); return nil })
		if err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", s.place, err))
		}
	}
	return errors.Join(failures...)
}
