package lock

import "fmt"

// Audit checks that the queues agree with the indexes, and that no lock is idle or overfull. It computes
// the table's share of core.State.Sum from all contenders and blocked slots. It is for tests.
func Audit(t *Table) (sum uint64, err error) {
	var contenders, blocked, regular int
	t.byName.Ascend(func(l *Lock) bool {
		contenders += len(l.Holders) + l.Waiting()
		blocked += len(l.Blocked)
		regular += min(l.regular, 1)
		err = l.audit()
		return err == nil
	})

	for epoch, c := range t.contenders {
		sum += c.digest()

		live := t.leases.Live(epoch)
		if live.Epoch != epoch || c.lock.Identity != t.lockOf(live) {
			err = fmt.Errorf("epoch %d is in the queue of %v", epoch, c.lock.Identity)
		}
	}
	t.blocked.Ascend(func(b *BlockedSlot) bool {
		sum += b.digest()
		return true
	})
	if err != nil {
		return sum, err
	}

	counted := 0
	for _, n := range t.blockedIn {
		counted += int(n)
	}
	blockedAgree := blocked == t.blocked.Len() && blocked == counted
	if contenders != len(t.contenders) || !blockedAgree || regular != t.regular {
		return sum, fmt.Errorf("the locks have %d contenders and %d blocked slots, which the indexes contradict", contenders, blocked)
	}
	return sum, nil
}

func (l *Lock) audit() error {
	overfull := len(l.Holders) > 0 && l.Occupied() > int(l.capacity(MaxLimit))
	if l.Occupied() == 0 || overfull {
		return fmt.Errorf("lock %v has %d occupied slots", l.Identity, l.Occupied())
	}

	promoted := l.promote()
	if len(promoted) > 0 {
		return fmt.Errorf("lock %v had a free slot and a waiter", l.Identity)
	}
	return nil
}
