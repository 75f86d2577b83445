package registry

import "time"

// FitTombstones returns the command that a serving leader should propose so that tombstones keep to their
// share of a disk's capacity, or nil. configured is the Retention with which it began to serve.
//
// Replicas know no disks, and would differ if they did. So while there are too many tombstones, the leader
// shortens their age until the excess is too old, and afterwards restores it. Every rules level applies that
// alike. A lower Limits.TotalBytes would trim them too, but would also refuse messages that fit the disk.
func (r *Replica) FitTombstones(mono time.Duration, configured Retention, capacity uint64) *Serve {
	term, serving := r.expiry.Serving()
	if !serving {
		return nil
	}

	want := configured
	if cutoff, exceeds := r.mail.TombstoneCutoff(capacity); exceeds {
		age := r.ClusterNow(mono) - cutoff
		want.Mail.TombstoneMS = min(max(2, age)-1, configured.WithDefaults().Mail.TombstoneMS) // 0 would be the default
	}
	if want == r.retention {
		return nil
	}
	return &Serve{Term: term, ClusterID: r.clusterID, Retention: want}
}
