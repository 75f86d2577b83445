package state

import (
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"

	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/disk"
)

const (
	rosterName = "roster.json"
	// maxRetired limits the retirements that wait for the cluster. Further removals count as stops.
	maxRetired = MaxServices
)

// roster remembers the instances of the service files. Their records cannot, because a deregistration removes
// those. It is the content of rosterName. Its maps are by the ID of the service, and are replaced, never changed.
type roster struct {
	Format  int
	Listed  map[string]*catalog.Service // by the files, when they were last loaded
	Retired map[string]*catalog.Service // until the cluster has learned of it
}

// SetFileServices retires each instance that the files had, and no longer have under the same service name.
// Call it before their records change, so that no snapshot shows such a removal without its retirement.
func (s *Store) SetFileServices(services []*catalog.Service) {
	listed := make(map[string]*catalog.Service, len(services))
	for _, service := range services {
		listed[service.ID] = service
	}

	s.changeRoster(func(r *roster) {
		former := make(map[string]*catalog.Service)
		maps.Copy(former, r.Listed)
		for _, record := range s.local.records { // the roster may be lost, or an earlier release has kept none
			if record.FromFile {
				former[record.Service.ID] = record.Service
			}
		}

		// Of several renames, the cluster knows only the first name, so that one stays.
		for id, service := range former {
			if r.Retired[id] == nil && !isSameInstance(service, listed[id]) && len(r.Retired) < maxRetired {
				r.Retired[id] = service
			}
		}

		maps.DeleteFunc(r.Retired, func(id string, service *catalog.Service) bool {
			return isSameInstance(service, listed[id]) || s.isTaken(id)
		})
		r.Listed = listed
	})
}

// ForgetRetired takes a value of Snapshot.Retired that the cluster has learned of.
func (s *Store) ForgetRetired(told map[string]*catalog.Service) {
	s.changeRoster(func(r *roster) {
		maps.DeleteFunc(r.Retired, func(id string, service *catalog.Service) bool { return told[id] == service })
	})
}

// isSameInstance reports whether two services with one ID have one lease. other may be nil.
func isSameInstance(service, other *catalog.Service) bool {
	return other != nil && service.Service == other.Service
}

// changeRoster lets change edit a copy of the roster while it holds s.mu. It keeps the result even if the disk fails.
func (s *Store) changeRoster(change func(*roster)) {
	s.diskMu.Lock()
	defer s.diskMu.Unlock()

	s.mu.Lock()
	next := roster{Format: format, Listed: s.roster.Listed, Retired: map[string]*catalog.Service{}}
	maps.Copy(next.Retired, s.roster.Retired)
	change(&next)

	if !maps.Equal(next.Retired, s.roster.Retired) {
		s.published.touch()
	}
	changed := !reflect.DeepEqual(next, s.roster)
	s.roster, s.rosterUnsaved = next, s.rosterUnsaved || changed
	s.mu.Unlock()

	if changed {
		s.saveOrRetry()
	}
}

// dueRetirements returns the value of Snapshot.Retired. The caller holds s.mu.
func (s *Store) dueRetirements() map[string]*catalog.Service {
	due := maps.Clone(s.roster.Retired)
	maps.DeleteFunc(due, func(id string, service *catalog.Service) bool {
		r := s.local.records[catalog.ServiceKey(s.cfg.Node, id)]
		return r != nil && isSameInstance(service, r.Service) // the record is about to change
	})
	return due
}

// isTaken reports whether a program or a container has registered an ID. The caller holds s.mu.
func (s *Store) isTaken(id string) bool {
	r := s.local.records[catalog.ServiceKey(s.cfg.Node, id)]
	return r != nil && !r.FromFile
}

// dropTakenRetirement cancels a retirement if a program or a container has registered the ID since. Otherwise its
// later deregistration would count as the retirement. The caller holds s.mu.
func (s *Store) dropTakenRetirement(r *catalog.Record) {
	if r == nil || r.Service == nil {
		return
	}
	if r.FromFile || s.roster.Retired[r.Service.ID] == nil {
		return
	}

	s.roster.Retired = maps.Clone(s.roster.Retired)
	delete(s.roster.Retired, r.Service.ID)
	s.rosterUnsaved = true
}

// saveRoster writes the roster if it has changed. The caller holds diskMu.
func (s *Store) saveRoster() error {
	s.mu.Lock()
	current, unsaved := s.roster, s.rosterUnsaved
	s.rosterUnsaved = false
	s.mu.Unlock()
	if !unsaved {
		return nil
	}

	err := disk.WriteFile(filepath.Join(s.dir.path, rosterName), func(f *os.File) error {
		_, err := f.Write(encode(current))
		return err
	}, nil)
	if err != nil {
		s.mu.Lock()
		s.rosterUnsaved = true
		s.mu.Unlock()
	}
	return err
}

// readRoster returns the saved roster, or an empty one.
func (d *directory) readRoster() roster {
	path := filepath.Join(d.path, rosterName)
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return roster{}
	}

	var r roster
	if err == nil {
		err = json.Unmarshal(data, &r)
	}
	if err != nil || r.Format != format {
		d.log.Warn("cannot use the list of the files' services; a removed one may stay expected", "file", path, "error", err)
		return roster{}
	}

	isDamaged := func(id string, service *catalog.Service) bool { return service == nil || service.ID != id }
	maps.DeleteFunc(r.Listed, isDamaged)
	maps.DeleteFunc(r.Retired, isDamaged)
	return r
}
