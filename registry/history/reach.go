package history

// Reach says how far back one kind of history goes.
type Reach struct {
	AgeMS    uint64 // of its oldest record, in cluster time; 0 if there is none
	ByBudget bool   // it fills a limit that the leader has lowered to fit the voters
}

// Fills reports whether a size has reached a limit of the budget. Such a limit moves with the rest of
// the state, so half of it counts as reached. A limit of 0 means no limit.
func Fills(size, limit uint64) bool { return limit != 0 && size >= limit-limit/2 }

// reach returns the shortest reach of the lists that are full, or else the longest of all.
// Pinned records do not count.
func (t *endTable) reach(now uint64, kept, configured *Limits) Reach {
	var reach Reach
	anyFull := false

	for i := range t.lists {
		list := &t.lists[i]
		if list.due == nil {
			continue
		}

		isLong := Fills(uint64(list.count), uint64(kept.EndMax))
		own := Reach{AgeMS: now - list.due.ended}
		own.ByBudget = Fills(list.weight(), kept.EndBytes) || isLong && kept.EndMax < configured.EndMax

		switch {
		case own.ByBudget || list.count >= int(kept.EndMax):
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

// Reach returns how far back the events and the end records go at a cluster time. configured are the
// limits without those of a budget.
func (r *Reader) Reach(now uint64, configured Limits) (events, ends Reach) {
	configured = configured.WithDefaults()
	if log := &r.events; log.count > 0 {
		events.AgeMS = now - log.at(0).record.head().cluster
		events.ByBudget = r.limits.EventBytes < configured.EventBytes && Fills(log.bytes, r.limits.EventBytes)
	}
	return events, r.ends.reach(now, &r.limits, &configured)
}
