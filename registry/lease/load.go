package lease

import (
	"fmt"

	"github.com/rollcall/rollcall/registry/record"
)

// A load calls Load and LoadNamed in any order, then optionally EnterLoaded and LoadRenewals, and
// then Loaded.

// loading is the state of an unfinished load.
type loading struct {
	revisions map[groupName]uint64
	entered   int // leases that can be found by epoch and id
}

type groupName struct{ ns, service string }

// Record is the decoded record of a lease.
type Record struct {
	grant    Grant // without its epoch, which is the key
	resumes  State
	revision uint64
	granted  int64

	// Only for a pinged lease:
	pingedAt, seq uint64
	renewed       int64
}

// ReadRecord reads a record that Flush wrote, from after the version byte up to the caller's own fields.
func ReadRecord(r *record.Reader) (rec Record) {
	g := &rec.grant
	g.NS = r.Text()
	service := r.Text()
	g.State = State(r.Byte())
	rec.resumes = State(r.Byte())

	packed := record.NewReader(r.Bytes())
	g.ID = packed.Text()
	g.Origin.Key = packed.Text()
	if g.Origin.Key != "" {
		g.Origin.Replaced = packed.Uvarint()
	}
	g.Spec = readDetails(&packed)
	g.Spec.Service = service

	g.Spec.Port = r.Uvarint16()
	g.TTL = r.Uvarint32()
	rec.revision = r.Uvarint()
	g.Born = Moment(r.Uvarint())
	rec.granted = r.Varint()
	if g.Spec.Pinged {
		rec.pingedAt = r.Uvarint()
		rec.seq = r.Uvarint()
		rec.renewed = r.Varint()
	}

	if packed.Err() != nil || !ValidState(g.State, rec.resumes) {
		r.Fail()
	}
	return rec
}

// Load adds the lease of an epoch. It cannot be found before EnterLoaded or Loaded.
func (t *Table) Load(epoch uint64, rec *Record) error {
	if epoch == 0 {
		return fmt.Errorf("a lease has epoch 0: %w", record.ErrInconsistent)
	}

	_, l := t.place(&rec.grant)
	l.Epoch = epoch
	l.Granted = rec.granted
	l.Renewed = rec.granted
	l.Revision = rec.revision
	l.marks |= stored
	l.setState(rec.grant.State, rec.resumes)
	if l.IsPinged() {
		t.pingedAt[epoch] = rec.pingedAt
		t.pingedIn.add(rec.grant.NS, epoch)
		l.Seq = rec.seq
		l.Renewals = rec.seq
		l.Renewed = rec.renewed
	}

	t.countLease(rec.grant.NS, rec.grant.Spec.Service, l)
	return nil
}

// LoadNamed adds a record of KindMeta, or returns false if it is neither a hold's nor a group's.
func (t *Table) LoadNamed(key string, r record.Reader) (bool, error) {
	if known, err := t.loadHold(key, r); known {
		return true, err
	}

	ns, service, ok := record.CutNamedKey(key, servicePrefix)
	if !ok {
		return false, nil
	}

	if t.loading.revisions == nil {
		t.loading.revisions = make(map[groupName]uint64)
	}
	t.loading.revisions[groupName{ns, service}] = r.Uvarint()
	return true, r.Err()
}

// LoadedRecords returns how many records an unfinished load has added.
func (t *Table) LoadedRecords() int { return t.live + len(t.loading.revisions) + len(t.holds) }

// EnterLoaded makes the loaded leases findable by epoch and id. It does so for all at once,
// because growing hash tables would read each lease several times.
func (t *Table) EnterLoaded() (err error) {
	if t.loading.entered == t.live {
		return nil
	}
	if t.loading.entered > 0 {
		return fmt.Errorf("a lease was loaded after the renewals: %w", record.ErrInconsistent)
	}

	t.loading.entered = t.live
	t.epochs.Reserve(t.live)
	t.ids.Reserve(t.live)
	t.Each(func(slot uint32, l *Live) {
		if err == nil {
			err = t.enterOne(slot, l)
		}
	})
	return err
}

func (t *Table) enterOne(slot uint32, l *Live) error {
	_, known := t.FindEpoch(l.Epoch)
	_, taken := t.FindID(t.Group(l.Group).NS(), l.ID())
	if known || taken {
		return fmt.Errorf("duplicate epoch or id in the lease of epoch %d: %w", l.Epoch, record.ErrInconsistent)
	}

	t.enter(slot)
	return nil
}

// LoadRenewals reads the rest of r, which AppendRenewals wrote at a wall time. It ignores epochs that
// are not live.
func (t *Table) LoadRenewals(r *record.Reader, wall int64) {
	for r.Len() > 0 {
		epoch := r.Uvarint()
		seq := r.Uvarint()
		missed := r.Uvarint()
		age := r.Varint()
		if missed >= seq {
			r.Fail()
		}

		slot, alive := t.FindEpoch(epoch)
		if r.Failed() || !alive {
			continue
		}

		l := t.At(slot)
		t.core.Sum -= l.digestRenewals()
		l.Seq = seq
		l.Renewals = seq - missed
		l.Renewed = wall - age
		t.core.Sum += l.digestRenewals()
	}
}

// Loaded ends a load: it builds the indexes and checks that the records belong together.
func (t *Table) Loaded() error {
	err := t.EnterLoaded()
	t.Each(func(_ uint32, l *Live) {
		revisionsAscend := l.Epoch <= l.Revision && l.Revision <= t.core.Revision
		if !revisionsAscend || l.Born.index() > t.core.Index {
			err = fmt.Errorf("the lease of epoch %d is newer than revision %d: %w", l.Epoch, t.core.Revision, record.ErrInconsistent)
		}
	})
	if err != nil {
		return err
	}

	t.index.addAllLeases()
	for name, revision := range t.loading.revisions {
		number, ok := t.FindGroup(name.ns, name.service)
		if !ok || revision > t.core.Revision {
			return fmt.Errorf("service %q: %w", name.service, record.ErrInconsistent)
		}
		g := t.Group(number)
		g.Revision = revision
		g.stored = true
	}
	t.loading = loading{}

	t.Each(func(_ uint32, l *Live) { t.addChild(l) })
	return t.checkHolds()
}

// Restored adapts a table that was loaded from a backup, after the revision has jumped. Every group
// gets the new revision. A lease that comes from a cluster with a longer log gets an earlier moment.
func (t *Table) Restored() {
	now := NewMoment(t.core.Index, 0)
	t.Each(func(_ uint32, l *Live) {
		if l.Born > now {
			l.Born = now
			t.unflushed.noteLease(l)
		}
	})

	for i := range t.list {
		if g := &t.list[i]; g.Leases > 0 {
			t.markGroupChanged(g)
		}
	}
}
