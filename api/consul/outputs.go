package consul

import (
	"slices"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry/core"
)

const (
	maxDeferredBytes = 32 << 20 // beyond it, outputs are stored at once
	deferredOverhead = 256      // bytes of a deferredOutput beside its texts
)

// checkRef names a check of the shared node.
type checkRef struct{ key, id string }

// deferredOutput is the output of a report that changed nothing else.
type deferredOutput struct {
	output, status string
	stored         string // the output in the record at that time
	epoch, seq     uint64 // of the check's timer after the report
	due            time.Time
	marked         bool // the upkeep was told that it is due
}

// deferredOutputs keeps the outputs that this node has been sent and has not stored yet. Many checks
// report a time or a counter, and storing each would wake all watchers of the service. Another node
// may take the next report, so an output counts only until the check's timer is renewed again.
type deferredOutputs struct {
	limit int // of bytes

	mu      sync.Mutex // protects all below
	outputs map[checkRef]deferredOutput
	bytes   int
	changes uint64
}

func (d *deferredOutputs) find(ref checkRef) (o deferredOutput, found, full bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	o, found = d.outputs[ref]
	return o, found, d.bytes >= d.limit
}

// put remembers a report, unless a later one has overtaken it.
func (d *deferredOutputs) put(ref checkRef, o deferredOutput) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if old := d.outputs[ref]; old.epoch > o.epoch || old.epoch == o.epoch && old.seq > o.seq {
		return
	}
	if d.removeLocked(ref); o.output == o.stored {
		return
	}
	if d.outputs == nil {
		d.outputs = make(map[checkRef]deferredOutput)
	}
	d.outputs[ref] = o
	d.bytes += deferredSize(ref, o)
	d.changes++
}

func (d *deferredOutputs) remove(ref checkRef) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.removeLocked(ref)
}

func (d *deferredOutputs) removeLocked(ref checkRef) {
	if o, found := d.outputs[ref]; found {
		d.bytes -= deferredSize(ref, o)
		d.changes++
		delete(d.outputs, ref)
	}
}

func deferredSize(ref checkRef, o deferredOutput) int {
	return deferredOverhead + len(ref.key) + len(ref.id) + len(o.output) + len(o.stored)
}

// takeDue returns the keys of the records whose outputs have become due. It keeps those outputs
// for another period: if one is not the latest, the next report to this node is stored at once.
func (d *deferredOutputs) takeDue() (keys []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	for ref, o := range d.outputs {
		if late := now.Sub(o.due); late > outputEvery && o.marked {
			d.removeLocked(ref)
		} else if late >= 0 && !o.marked {
			o.marked = true
			d.outputs[ref], keys = o, append(keys, ref.key)
		}
	}
	return keys
}

// restore puts the deferred outputs into the record of an update: all, or only those that are due
// or whose check has expired.
func (d *deferredOutputs) restore(u *update, all bool) {
	for i := 0; u.Record != nil && i < len(u.Record.Checks); i++ {
		c := &u.Record.Checks[i]
		o, found, _ := d.find(checkRef{u.key, c.ID})
		if !found || c.TTL == 0 {
			continue
		}
		switch epoch, seq := u.lastRenewal(u.timerOf(u.Record, c.ID)); {
		case epoch != o.epoch || seq > o.seq:
		case c.Expired:
			c.Output, c.Expired = o.output, false
			c.Expire()
		case c.Status == o.status && (all || !time.Now().Before(o.due)):
			c.Output = o.output
		}
	}
}

// withhold takes the new outputs out of an update that changes nothing else. It returns what to put
// once the update has been committed.
func (d *deferredOutputs) withhold(u *update) map[checkRef]deferredOutput {
	if u.Record == nil {
		return nil
	}
	onlyOutput := u.Stored != nil && u.Record.EqualButOutput(u.Stored)
	reports := make(map[checkRef]deferredOutput)
	for i := range u.Record.Checks {
		c, ref := &u.Record.Checks[i], checkRef{u.key, u.Record.Checks[i].ID}
		old := u.Stored.FindCheck(c.ID)
		if old == nil {
			d.remove(ref) // the output of an earlier check with that ID
		}
		if old == nil || !old.HasTimer() {
			continue
		}
		o := deferredOutput{output: c.Output, status: c.Status, due: time.Now().Add(outputEvery)}
		if o.epoch, o.seq = u.lastRenewal(u.timerOf(u.Stored, c.ID)); slices.Contains(u.Restart, c.ID) {
			o.seq++
		}
		earlier, found, full := d.find(ref)
		if found && earlier.stored == old.Output {
			o.due = earlier.due
		}
		firstReason := c.Status == catalog.Critical && old.Output == "" // alerts and end records show it
		if onlyOutput && !c.Expired && !firstReason && !full && time.Now().Before(o.due) {
			c.Output = old.Output
		}
		o.stored = c.Output
		reports[ref] = o
	}
	return reports
}

// lastRenewal returns the epoch and the seq of the last lease of an id, which may have ended.
func (u *update) lastRenewal(id core.Identity) (epoch, seq uint64) {
	if l := u.readLease(id); l != nil {
		return l.Epoch, l.Seq
	}
	end := u.readEnd(id)
	return end.Epoch, end.LastSeq
}

// countChanges returns a number that grows whenever showIn could show something else.
func (d *deferredOutputs) countChanges() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.changes
}

// showIn puts the deferred outputs into the instances of a view, because Consul's agent shows its latest ones.
func (d *deferredOutputs) showIn(instances []*instance) {
	for i, in := range instances {
		for j := 0; in.node == nil && !in.native && j < len(in.checks); j++ {
			c := in.checks[j]
			key := catalog.CheckPrefix + catalog.LeaseID(c.ID)
			if !in.isHost() {
				key = catalog.ServiceKey("", in.service.ID)
			}
			if o, found, _ := d.find(checkRef{key, c.ID}); found && o.status == c.Status && o.stored == c.Output {
				in = new(*in)
				in.checks = slices.Clone(in.checks)
				in.checks[j].Output, instances[i] = o.output, in
			}
		}
	}
}
