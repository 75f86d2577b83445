package registry

import "time"

// Reach says how far back one kind of history goes.
type Reach struct {
	AgeMS    uint64 // of its oldest record, in cluster time; 0 if there is none
	ByBudget bool   // it fills a limit that the leader has lowered to fit the voters
}

// HistoryReach has the Reach of each kind of history that a replica trims itself.
type HistoryReach struct {
	Events, Ends, Sightings, Tombstones Reach
}

// Reach returns how far back the history goes, in constant time. The arguments are those of FitTombstones,
// but configured is without the limits of a budget.
func (r *Replica) Reach(mono time.Duration, configured Retention, capacity uint64) HistoryReach {
	now, most := r.ClusterNow(mono), configured.WithDefaults()
	reach := HistoryReach{Ends: r.certificates.reach(now, &r.kept, &most)}

	if g := &r.events; g.count > 0 {
		reach.Events.AgeMS = now - g.at(0).record.head().cluster
		reach.Events.ByBudget = r.kept.EventBytes < most.EventBytes && Fills(g.bytes, r.kept.EventBytes)
	}

	if seenAt, count := r.owners.OldestSighting(); count > 0 {
		reach.Sightings.AgeMS = now - seenAt
		reach.Sightings.ByBudget = Fills(uint64(count), uint64(r.kept.Sightings))
	}

	if endedAt, some := r.mail.OldestTombstone(); some {
		reach.Tombstones.AgeMS = now - endedAt
		reach.Tombstones.ByBudget = capacity < most.Mail.TotalBytes && Fills(r.mail.TombstoneBytes(), r.mail.TombstoneShare(capacity))
	}
	return reach
}

// Fills reports whether a size has reached a limit of the budget, which moves with the rest of the state.
// So half of it counts. The limit 0 is none.
func Fills(size, limit uint64) bool { return limit != 0 && size >= limit-limit/2 }

// reach returns the shortest reach of the lists that are full, or else the longest of all. Pinned records do not count.
func (k *certificates) reach(now uint64, kept, configured *Retention) Reach {
	var reach Reach
	anyFull := false

	for i := range k.lists {
		list := &k.lists[i]
		if list.due == nil {
			continue
		}

		isLong := Fills(uint64(list.count), uint64(kept.CertificateMax))
		own := Reach{AgeMS: now - list.due.ended}
		own.ByBudget = Fills(list.weight(), kept.CertificateBytes) || isLong && kept.CertificateMax < configured.CertificateMax

		switch {
		case own.ByBudget || list.count >= int(kept.CertificateMax):
			if !anyFull || own.AgeMS < reach.AgeMS {
				reach = own
			}
			anyFull = true
		case !anyFull && own.AgeMS > reach.AgeMS:
			reach = own
		}
	}
	return reach
}
