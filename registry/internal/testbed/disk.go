package testbed

import (
	"fmt"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/record"
)

// Disk is a state DB and a log, as raftstore would keep them.
type Disk struct {
	Records  map[string][]byte // kind, then key
	Renewals []byte
	Log      []Logged
}

// Logged is one entry, with the digest after it.
type Logged struct {
	At       registry.Position
	Data     []byte
	Digest   uint64
	Services string
}

func (d *Disk) Flush(s *registry.State) {
	s.Flush(func(kind record.Kind, key, value []byte) {
		name := string(append([]byte{byte(kind)}, key...))
		if value == nil {
			delete(d.Records, name)
			return
		}
		d.Records[name] = value
	})
}

// Load makes a replica of the state DB and replays the log.
func (d *Disk) Load() (*registry.Replica, error) {
	r := registry.NewReplica("n1")
	for name, value := range d.Records {
		if err := r.Load(record.Kind(name[0]), []byte(name[1:]), value); err != nil {
			return nil, err
		}
	}
	if d.Renewals != nil {
		if err := r.LoadRenewals(d.Renewals); err != nil {
			return nil, err
		}
	}
	if err := r.Loaded(); err != nil {
		return nil, err
	}
	return r, d.replay(r)
}

func (d *Disk) replay(r *registry.Replica) error {
	flushed := r.Index()
	for _, l := range d.Log {
		if l.At.Index <= r.ReplayFrom() {
			continue
		}
		decode := registry.DecodeEntry
		if l.At.Index <= flushed {
			decode = registry.DecodeReplayed
		}
		e, err := decode(l.Data)
		if err != nil {
			return err
		}
		out := r.Apply(l.At, &e, 0)
		if l.At.Index <= flushed && len(out.Events) > 0 {
			return fmt.Errorf("entry %d was applied twice", l.At.Index)
		}
		if l.At.Index >= flushed && (r.Digest() != l.Digest || Services(r) != l.Services) {
			return fmt.Errorf("another state after entry %d (state DB of %d)", l.At.Index, flushed)
		}
	}
	if err := d.bodies(r.State); err != nil {
		return err
	}
	return Audit(r)
}

func Services(s *registry.Replica) string {
	return fmt.Sprint(s.Query().Services("a", "", 1000), s.Query().Services("b", "", 1000))
}

// Restarted loads the state DB of a disk and makes it the state of a cluster.
func (d *Disk) Loaded() (*registry.Replica, error) {
	r := registry.NewReplica("n1")
	for name, value := range d.Records {
		if err := r.Load(record.Kind(name[0]), []byte(name[1:]), value); err != nil {
			return nil, err
		}
	}
	if d.Renewals != nil {
		if err := r.LoadRenewals(d.Renewals); err != nil {
			return nil, err
		}
	}
	return r, r.Loaded()
}

// Restarted returns the replica that the disk holds, restarted by a restoration.
func (d *Disk) Restarted(c registry.Restoration) (*registry.Replica, error) {
	r, err := d.Loaded()
	if err == nil {
		r.Restart(c)
	}
	return r, err
}

// Restart gives a bench the state that its replica had when it was saved.
func (b *Bench) Restart(d *Disk, c registry.Restoration) {
	b.T.Helper()
	b.At.Index++
	c.At = b.At
	r, err := d.Restarted(c)
	if err != nil {
		b.T.Fatal(err)
	}
	b.R = r
}

func (b *Bench) Saved() *Disk {
	d := &Disk{Records: make(map[string][]byte)}
	d.Flush(b.R.State)
	d.Renewals = b.R.Renewals()
	return d
}

func (b *Bench) WantStored(d *Disk) {
	b.T.Helper()
	d.Flush(b.R.State)
	d.Renewals = b.R.Renewals()
	if loaded, err := d.Loaded(); err != nil || registry.CoreOf(loaded.State).Sum != registry.CoreOf(b.R.State).Sum {
		b.T.Fatalf("the state DB differs from the state: %v", err)
	}
}

// Reload replaces the replica by one that is loaded from its first flush.
func (b *Bench) Reload() {
	b.T.Helper()
	var err error
	if b.R, err = b.Saved().Loaded(); err != nil {
		b.T.Fatal(err)
	}
}

// Record finds a record like raftstore: first among those that are not flushed yet, then
// in the state DB.
func (d *Disk) Record(s *registry.State, kind record.Kind, key mail.BodyKey) []byte {
	if v, known := s.Mail().Unflushed(kind, key[:]); known {
		return v
	}
	return d.Records[string(append([]byte{byte(kind)}, key[:]...))]
}

// bodies checks that every message has the body that was sent. A load checks that no
// other bodies are there.
func (d *Disk) bodies(s *registry.State) error {
	return mail.AuditRecords(s.Mail(), func(m mail.Message, hasReason bool) error {
		b, err := mail.DecodeBody(d.Record(s, record.KindBody, m.Key))
		if err != nil || b.From != "f" || len(b.Data) != int(m.Size) {
			return fmt.Errorf("body of %+v: %+v, %w", m, b, err)
		}
		if reason := d.Record(s, record.KindReason, m.ReasonKey()); (reason != nil) != hasReason {
			return fmt.Errorf("reason of %+v: %q", m, reason)
		}
		return nil
	})
}
