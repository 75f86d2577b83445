package state

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/disk"
	"github.com/rollcall/rollcall/internal/lib/notify"
)

// errConflict says that a record changed after an edit had read it.
var errConflict = errors.New("the record has changed")

// draft is the outcome of an edit.
type draft struct {
	catalog.Edit
	key        string
	definition []byte // of Record
	reports    bool   // Restart has checks that have reported a result, and not ones that were registered
}

// Update changes or removes a record. The change counts even if the disk fails.
func (s *Store) Update(ctx context.Context, key string, change func(*catalog.Edit) error) error {
	for ctx.Err() == nil {
		d, err := s.makeDraft(key, change)
		if err != nil {
			return err
		}
		d.reports = true
		redefined, err := s.commit(d)
		if redefined {
			s.diskMu.Lock()
			s.saveOrRetry()
			s.diskMu.Unlock()
		}
		if err != errConflict {
			return err
		}
	}
	return ctx.Err()
}

// Put is Update for registrations, which have to keep the limits, and count only once they are on
// disk. A check whose id is in another record moves to this one.
func (s *Store) Put(ctx context.Context, key string, change func(*catalog.Edit) error) error {
	s.diskMu.Lock()
	defer s.diskMu.Unlock()
	var written []byte // the definition that this call has put into the file
	committed := false
	defer func() {
		if written != nil {
			s.mu.Lock()
			// Nobody else has written since, so the file is right if it has what memory has.
			if s.unsaved[key] = true; len(written) > 0 && bytes.Equal(written, s.definitions[key]) {
				delete(s.unsaved, key)
			}
			s.mu.Unlock()
		}
		if written != nil || committed {
			s.saveOrRetry()
		}
	}()
	for ctx.Err() == nil {
		d, err := s.makeDraft(key, change)
		if err != nil {
			return err
		}
		onDisk, err := s.admit(d)
		if err != nil {
			return err
		}
		if s.dir != nil && d.Record != nil && !onDisk && !bytes.Equal(written, d.definition) {
			written = []byte{} // after an error, the file may have either definition
			if err := s.dir.writeRecord(key, d.definition); err != nil {
				return fmt.Errorf("the agent cannot save the registration: free some space in %s, or repair it: %w", s.cfg.Dir, disk.ExplainReadOnly(err))
			}
			written = d.definition
		}
		if committed, err = s.commit(d); err != errConflict {
			return err
		}
	}
	return ctx.Err()
}

// IsUnchangedBy reports whether a valid change would leave a record as it is. It commits nothing.
func (s *Store) IsUnchangedBy(key string, change func(*catalog.Edit) error) bool {
	d, err := s.makeDraft(key, change)
	return err == nil && d.Record == d.Stored
}

// makeDraft lets change edit a copy of a record. It holds no lock meanwhile.
func (s *Store) makeDraft(key string, change func(*catalog.Edit) error) (*draft, error) {
	s.mu.Lock()
	stored, definition := s.local.records[key], s.definitions[key]
	s.mu.Unlock()
	d := &draft{Edit: catalog.Edit{Stored: stored, Record: cloneRecord(stored)}, key: key}
	if err := change(&d.Edit); err != nil {
		return nil, err
	}
	if !reflect.DeepEqual(d.Record, stored) {
		d.Record = cloneRecord(d.Record) // the caller keeps its slices and maps
		if err := s.normalize(d); err != nil {
			return nil, fmt.Errorf("%w: %w", catalog.ErrInvalid, err)
		}
	}
	if reflect.DeepEqual(d.Record, stored) {
		d.Record, d.definition = stored, definition
	} else {
		d.definition = encodeDefinition(d.Record)
	}
	return d, nil
}

// normalize checks the record of a draft, and fills in what the store decides.
func (s *Store) normalize(d *draft) error {
	switch {
	case d.key == s.nodeKey:
		d.Record = &catalog.Record{Node: s.node.Load(), Checks: cmp.Or(d.Record, &catalog.Record{}).Checks}
	case d.Record == nil:
		return nil
	case d.Record.Service == nil || d.key != catalog.ServiceKey(s.cfg.Node, d.Record.Service.ID):
		return fmt.Errorf("%q is neither the node of this agent nor one of its services", d.key)
	default:
		d.Record = &catalog.Record{Service: d.Record.Service, Checks: d.Record.Checks, Failure: d.Record.Failure, FromFile: d.Record.FromFile, Container: d.Record.Container}
	}
	d.Record.OnNode = s.cfg.Node
	for i := range d.Record.Checks {
		c := &d.Record.Checks[i]
		if err := normalizeCheck(c); err != nil {
			return fmt.Errorf("check %q: %w", c.ID, err)
		}
		if d.Record.FindCheck(c.ID) != c {
			return fmt.Errorf("two checks have the ID %q", c.ID)
		}
	}
	return nil
}

// admit checks the limits, and tells whether the definition of the draft is on disk already.
func (s *Store) admit(d *draft) (onDisk bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if notify.Closed(s.closing) {
		return false, ErrClosed
	}
	if bytes.Equal(d.definition, s.definitions[d.key]) {
		return !s.unsaved[d.key], nil
	}
	return false, s.checkLimits(d)
}

// commit makes a draft the current record, and tells whether that changed its definition.
func (s *Store) commit(d *draft) (redefined bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case notify.Closed(s.closing):
		return false, ErrClosed
	case s.local.records[d.key] != d.Stored:
		return false, errConflict
	}
	redefined = !bytes.Equal(d.definition, s.definitions[d.key])
	s.setRecord(d.key, d.Record, d.Restart)
	for _, id := range d.Restart {
		if m := s.monitors[id]; m != nil && d.reports {
			s.noteResult(m, m.check.Status, time.Time{})
		}
	}
	if redefined {
		s.setDefinition(d.key, d.definition)
	}
	return redefined, nil
}

func (s *Store) setDefinition(key string, definition []byte) {
	if s.definitions[key] = definition; definition == nil {
		delete(s.definitions, key)
	}
	if s.cfg.Dir != "" {
		s.unsaved[key] = true
		s.saveWithin(0)
	}
}

// setRecord replaces or removes a record, and makes its timers and probes agree with it.
func (s *Store) setRecord(key string, r *catalog.Record, restart []string) {
	old := s.local.records[key]
	for _, c := range checksOf(old) {
		if r.FindCheck(c.ID) == nil {
			s.monitors[c.ID].stop()
			delete(s.monitors, c.ID)
		}
	}
	for _, c := range checksOf(r) {
		if m := s.monitors[c.ID]; m != nil && m.key != key {
			other := copyChecks(s.local.records[m.key])
			other.RemoveCheck(c.ID)
			s.setRecord(m.key, other, nil)
			s.setDefinition(m.key, encodeDefinition(other))
		}
		s.monitorCheck(key, c, slices.Contains(restart, c.ID))
	}
	if r != old {
		s.dropTakenRetirement(r)
		s.local.set(key, r)
		s.publish(key, false)
	}
}

// setCheck replaces the state of a check.
func (s *Store) setCheck(m *monitor, c catalog.Check) {
	if c != m.check {
		r := copyChecks(s.local.records[m.key])
		*r.FindCheck(c.ID) = c
		s.setRecord(m.key, r, nil)
	}
}

func checksOf(r *catalog.Record) []catalog.Check {
	if r == nil {
		return nil
	}
	return r.Checks
}

// copyChecks returns a copy of r that shares everything but the list of checks.
func copyChecks(r *catalog.Record) *catalog.Record {
	c := *r
	c.Checks = append([]catalog.Check(nil), r.Checks...)
	return &c
}

func cloneRecord(r *catalog.Record) (clone *catalog.Record) {
	_ = json.Unmarshal(encode(r), &clone) // it decodes what it has encoded
	return clone
}

// encode is json.Marshal for the types of this package, for which it cannot fail.
func encode(v any) []byte {
	data, _ := json.Marshal(v)
	return data
}

// encodeDefinition returns a record without what passes, timers and probes change, or nil for nil.
func encodeDefinition(r *catalog.Record) []byte {
	if r == nil {
		return nil
	}
	r = copyChecks(r)
	for i := range r.Checks {
		if c := &r.Checks[i]; isMonitored(*c) {
			c.Status, c.Output, c.Expired = "", "", false
		}
	}
	return encode(r)
}

// isMonitored tells whether a TTL or a probe decides the status of a check.
func isMonitored(c catalog.Check) bool { return c.TTL > 0 || c.Probe != nil }
