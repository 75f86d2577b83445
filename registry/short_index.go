package registry

// shortening is by how much ShortIndex shrinks a jump of the revisions. That leaves 16 indexes for
// each millisecond since 1970, which are fewer than 10^14 until the year 2168.
const shortening = 128

// Origin returns the revision at which the cluster began or was last restored. Below rules level 3
// it knows of no restore.
func (s *State) Origin() uint64 { return max(s.core.First, s.origin) }

// IndexOrigin returns the revision at which the revisions last jumped: Origin, or the end of a
// later SkipRevisions.
func (s *State) IndexOrigin() uint64 { return max(s.Origin(), s.skips.last()) }

// WasRestored reports whether Origin comes from a restore or a recovery.
func (s *State) WasRestored() bool { return s.origin > 0 }

// ShortIndex returns a number of at most 14 digits for a revision, for clients that would round a
// longer one. From origin on, which is an IndexOrigin, each revision has an index of its own.
// Indexes also grow across a jump, unless the cluster has made more than 16,000 changes per second
// on average since the jump before, or its clock has gone back.
func ShortIndex(revision, origin uint64) uint64 {
	if revision < origin {
		return revision / shortening
	}
	return revision - origin + origin/shortening
}

// inferOrigin makes up for restores before OriginRules, which left no record. They show in indexes
// that are ahead of the clock. Other clusters keep their origin, so that no index goes back.
func (s *State) inferOrigin() {
	if ShortIndex(s.core.Revision, s.core.First) > FirstRevision(s.core.Wall)/shortening {
		s.origin = s.core.Revision
	}
}
