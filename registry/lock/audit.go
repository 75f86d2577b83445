package lock

import (
	"fmt"

	"github.com/rollcall/rollcall/registry/core"
)

// Audit checks that the queues agree with the indexes, and that no lock is idle or overfull. It computes
// the table's share of core.State.Sum from all contenders and blocked slots. It is for tests.
func Audit(t *Table) (sum uint64, err error) {
	contenders, blocked, regular := 0, 0, 0
	t.byName.Ascend(func(l *Lock) bool {
		regular += min(l.regular, 1)
		contenders, blocked = contenders+len(l.Holders)+l.Waiting(), blocked+len(l.Blocked)
		switch {
		case l.Occupied() == 0 || len(l.Holders) > 0 && l.Occupied() > int(l.capacity(MaxLimit)):
			err = fmt.Errorf("lock %v has %d occupied slots", l.Identity, l.Occupied())
		case len(l.promote()) > 0:
			err = fmt.Errorf("lock %v had a free slot and a waiter", l.Identity)
		}
		return err == nil
	})
	for epoch, c := range t.contenders {
		sum += c.digest()
		l := t.leases.Live(epoch)
		if l.Epoch != epoch || c.lock.Identity != (core.Identity{NS: t.leases.Group(l.Group).NS(), ID: Name(l.ID())}) {
			err = fmt.Errorf("epoch %d is in the queue of %v", epoch, c.lock.Identity)
		}
	}
	t.blocked.Ascend(func(b *BlockedSlot) bool { sum += b.digest(); return true })
	counted := 0
	for _, n := range t.blockedIn {
		counted += int(n)
	}
	if err == nil && (contenders != len(t.contenders) || blocked != t.blocked.Len() || blocked != counted || regular != t.regular) {
		err = fmt.Errorf("the locks have %d contenders and %d blocked slots, which the indexes contradict", contenders, blocked)
	}
	return sum, err
}
