package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/consul"
	"github.com/rollcall/rollcall/internal/agent/link"
	"github.com/rollcall/rollcall/internal/agent/probe"
	"github.com/rollcall/rollcall/internal/agent/servicefile"
	"github.com/rollcall/rollcall/internal/agent/state"
	"github.com/rollcall/rollcall/internal/catalog"
)

// fileService is a valid service with its file and line.
type fileService struct {
	*consul.FileService
	place string
}

// files is what the files define.
type files struct {
	services []fileService
	checks   []fileCheck // of the node
	commands [][]string  // of all checks
	warnings []string
	empty    []string // names of files

	unstartable []string // warnings about commands, whose checks will be critical
}

// fileCheck is a valid check that stands beside the services.
type fileCheck struct {
	catalog.Check
	serviceID, place string
}

// CheckServices reads and validates the services of a file or a directory, and counts them.
func CheckServices(cfg Config) (count int, warnings []string, err error) {
	f, err := readServices(cfg)
	if err != nil {
		return 0, nil, err
	}
	return len(f.services), slices.Concat(f.warnings, f.unstartable), tryServices(f, cfg.Node, nil)
}

// reloadWithin is how long a reload waits for the cluster.
const reloadWithin = 3 * time.Second

// Reload loads the files again, and logs the result. It also fails if the cluster refuses one of
// their services, but not if the cluster is out of reach.
func (a *Agent) Reload() error {
	if err := a.loadServices(); err != nil {
		a.cfg.Logger.Error("could not reload the services; correct the file, and reload again", "error", err)
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), reloadWithin)
	defer cancel()
	a.link.RetryRefused()
	all, _ := errors.AsType[link.Refusals](a.link.Flush(ctx))
	refused := link.Refusals{}
	for key, r := range a.store.Snapshot().Records {
		if all[key] != nil && r.Container == nil && (r.FromFile || slices.ContainsFunc(r.Checks, func(c catalog.Check) bool { return c.FromFile })) {
			refused[key] = all[key]
		}
	}
	if len(refused) > 0 {
		err := fmt.Errorf("%w; %s. The other changes are applied", refused, catalog.AdviceRefused)
		a.cfg.Logger.Error("reloaded only a part of the services", "error", err)
		return err
	}
	a.cfg.Logger.Info("reloaded the services")
	return nil
}

// loadServices makes the services that came from files agree with the files. If a file has a mistake, it
// changes nothing. It takes no context, so that nobody can stop it halfway.
func (a *Agent) loadServices() (err error) {
	a.reloads.Lock()
	defer a.reloads.Unlock()
	defer func() { a.metrics.noteReload(err) }()
	f, err := readServices(a.cfg)
	if err != nil {
		return err
	}
	for _, file := range f.empty {
		if a.mayBeEmpty != nil && !slices.Contains(a.mayBeEmpty, file) { // as a tool leaves it that has failed or still writes
			return fmt.Errorf("%s is empty: if it should have no services, write {} into it, or remove it", file)
		}
	}
	a.mayBeEmpty = append([]string{}, f.empty...)
	for _, warning := range f.warnings {
		a.cfg.Logger.Warn("a part of a service file has no effect", "detail", warning)
	}
	for _, warning := range f.unstartable {
		a.cfg.Logger.Warn("a check in a service file will fail", "detail", warning)
	}
	if err := tryServices(f, a.cfg.Node, a.store.Snapshot().Records); err != nil {
		return err
	}
	a.commands.add(f.commands) // the old ones may run until their checks are replaced
	defer a.commands.set(f.commands)

	senders := f.findSenders()
	a.senders.add(senders)
	defer a.senders.set(senders)

	return applyServices(f, a.cfg.Node, a.store)
}

func readServices(cfg Config) (f files, err error) {
	if cfg.Services == "" {
		return f, nil
	}
	found, err := servicefile.Read(cfg.Services)
	if err != nil {
		return f, err
	}
	f.warnings, f.empty = found.Warnings, found.Empty
	var mistakes []error
	places := make(map[string]string)
	claim := func(kind, id, place string) {
		if other := places[kind+id]; other != "" {
			mistakes = append(mistakes, fmt.Errorf("%s: a %s at %s has the ID %q, too: give each an id of its own", place, kind, other, id))
		}
		places[kind+id] = place
	}
	var checks []fileCheck
	for _, s := range found.Services {
		if s.IsCheck {
			c := fileCheck{place: s.Place}
			if c.Check, c.serviceID, err = consul.ParseFileCheck(s.Body); err != nil {
				mistakes = append(mistakes, locateMistake(s, err))
				continue
			}
			if err := validateKeys(s, nil, c.Probe, cfg.SecretsDir); err != nil {
				mistakes = append(mistakes, err)
			}
			claim("check", c.ID, s.Place)
			checks = append(checks, c)
			continue
		}
		parsed, err := consul.ParseFileService(s.Body)
		if err != nil {
			mistakes = append(mistakes, locateMistake(s, err))
			continue
		}
		for i, c := range parsed.Checks() {
			if err := validateKeys(s, parsed.PathOfCheck(i), c.Probe, cfg.SecretsDir); err != nil {
				mistakes = append(mistakes, err)
			}
		}
		claim("service", parsed.ID, s.Place)
		for _, id := range parsed.CheckIDs { // the later service would take the check, and leave the other one unchecked
			claim("check", id, s.Place)
		}
		f.services = append(f.services, fileService{parsed, s.Place})
	}
	if len(mistakes) > 0 {
		return f, errors.Join(mistakes...)
	}
	for _, c := range checks {
		if i := slices.IndexFunc(f.services, func(s fileService) bool { return s.ID == c.serviceID }); i >= 0 {
			f.services[i].AddCheck(c.Check)
		} else if c.serviceID == "" {
			f.checks = append(f.checks, c)
		} else {
			mistakes = append(mistakes, fmt.Errorf("%s: service_id is %q: want the id of a service in these files", c.place, c.serviceID))
		}
	}
	mistakes = append(mistakes, f.markWatched(describeMachine(cfg.Node, cfg.Address)))

	f.commands, err = f.findCommands(cfg.ScriptChecks)
	return f, errors.Join(append(mistakes, err)...)
}

// validateKeys returns a mistake in a key of the check at path, with the file and the line of that key.
// It leaves the other mistakes of a probe to tryServices.
func validateKeys(s servicefile.Service, path []string, p *catalog.Probe, secretsDir string) error {
	if p == nil {
		return nil
	}

	err := probe.Validate(p)
	if err == nil {
		err = probe.CheckSecrets(secretsDir, p)
	}

	wrong, ok := errors.AsType[*probe.KeyError](err)
	if !ok {
		return nil
	}
	return fmt.Errorf("%s: %w", s.PlaceOf(slices.Concat(path, []string{wrong.Key, wrong.Item})), err)
}

// locateMistake puts the file and the line in front of an error.
func locateMistake(s servicefile.Service, err error) error {
	var key interface{ Path() []string }
	if errors.As(err, &key) {
		s.Place = s.PlaceOf(key.Path())
	}
	return fmt.Errorf("%s: %w", s.Place, err)
}

// tryServices applies the services to a copy of the records in a store that runs no checks. That
// finds what only a store refuses, such as a wrong target or too many probes.
func tryServices(f files, node string, records map[string]*catalog.Record) error {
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
	return applyServices(f, node, trial)
}

func applyServices(f files, node string, store *state.Store) error {
	ctx, listed := context.Background(), make(map[string]bool)
	var services []*catalog.Service
	for _, s := range f.services {
		listed[s.ID] = true
		services = append(services, s.Service())
	}
	store.SetFileServices(services)

	failures := []error{store.Update(ctx, catalog.NodeKey(node), func(e *catalog.Edit) error {
		e.Record.Checks = slices.DeleteFunc(e.Record.Checks, func(c catalog.Check) bool {
			return c.FromFile && !slices.ContainsFunc(f.checks, func(kept fileCheck) bool { return kept.ID == c.ID })
		})
		return nil
	})}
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
	for _, s := range f.services {
		err := store.Put(ctx, catalog.ServiceKey(node, s.ID), func(e *catalog.Edit) error { s.ApplyTo(e, node); return nil })
		if err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", s.place, err))
		}
	}
	for _, c := range f.checks {
		if err := store.Put(ctx, catalog.NodeKey(node), func(e *catalog.Edit) error { e.Record.PutCheck(c.Check); return nil }); err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", c.place, err))
		}
	}
	return errors.Join(failures...)
}
