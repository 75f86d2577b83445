package policy

import (
	"maps"
	"slices"
)

// Snapshot is a copy of a Store's content. It carries the policy of a cluster across a restore.
type Snapshot struct {
	content
	limits Limits
	bans   []Ban
}

// Snapshot returns a copy of the content.
func (r *Reader) Snapshot() *Snapshot {
	c := r.content
	c.tokens = maps.Clone(c.tokens)
	c.revokedFirst = slices.Clone(c.revokedFirst)
	c.ticketKeys = maps.Clone(c.ticketKeys)

	bans := slices.Collect(r.BansFrom(BanKey{}))
	return &Snapshot{content: c, limits: r.limits, bans: bans}
}

// Restored forgets the removed servers, since a recovery starts a new cluster, perhaps on one of them.
func (s *Store) Restored() { s.removedServers = nil }

// Merge adds the policy of the cluster to a store that was loaded from a backup. The
// cluster's tokens and quotas stay, and a token that either side has revoked is revoked. A
// token that only the backup has is dropped if the cluster may have revoked and forgotten
// it, or if MaxTokens is reached.
func (s *Store) Merge(cluster *Snapshot) {
	free := MaxTokens - len(cluster.tokens)
	backup := slices.SortedFunc(maps.Values(s.tokens), byCreation)
	for _, t := range slices.Backward(backup) {
		switch {
		case cluster.tokens[t.ID] != nil: // the next loop merges it
		case t.CreatedAt < cluster.trustedFrom || free <= 0:
			s.forgetToken(t)
		default:
			free--
		}
	}

	for id, t := range cluster.tokens {
		if own := s.tokens[id]; own == nil || own.RevokedAt == 0 {
			s.putToken(t.Token, 0) // the backup has another cluster time; ageTokens starts over
		}
	}
	for _, f := range cluster.revokedFirst {
		s.keepRevokedFirst(f)
	}
	s.trustedFrom = max(s.trustedFrom, cluster.trustedFrom)

	s.limits = cluster.limits
	s.removedServers = cluster.removedServers
	s.mergeTicketKeys(cluster)
	s.mergeBans(cluster.bans)
}

// mergeTicketKeys is the part of Merge for ticket keys, and follows the same rules.
func (s *Store) mergeTicketKeys(cluster *Snapshot) {
	backup := s.AllTicketKeys()
	for ns := range s.ticketKeys {
		s.setTicketKeys(ns, nil)
	}
	for ns, keys := range cluster.ticketKeys {
		s.setTicketKeys(ns, keys)
	}

	for _, k := range slices.Backward(backup) {
		kept, known := findTicketKey(cluster.ticketKeys[k.NS], k.ID)
		switch {
		case known && kept.RevokedAt == 0 && k.RevokedAt != 0:
			s.putTicketKey(k)
		case known: // the cluster's key stays
		case k.RevokedAt == 0 && k.CreatedAt < cluster.keysTrustedFrom: // the cluster may have revoked and forgotten it
		default:
			added := s.addTicketKey(k)
			if !added && k.RevokedAt != 0 {
				s.keysTrustedFrom = max(s.keysTrustedFrom, k.CreatedAt+1)
			}
		}
	}
	s.keysTrustedFrom = max(s.keysTrustedFrom, cluster.keysTrustedFrom)
}

// mergeBans adds the bans of the cluster to a store that was loaded from a backup. They take precedence,
// even at a limit.
func (s *Store) mergeBans(cluster []Ban) {
	backup := slices.Collect(s.BansFrom(BanKey{}))
	for _, b := range backup {
		s.bans.change(b.BanKey, nil)
	}

	for _, b := range slices.Concat(cluster, backup) {
		if _, found := s.bans.find(b.BanKey); !found {
			s.PutBan(b)
		}
	}
}
