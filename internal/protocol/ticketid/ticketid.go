// Package ticketid tells the leases that tickets write from those of tokens.
//
// A ticket writes only leases that have its owner, and an id under that owner's prefix. So id and
// owner decide, and no record needs a flag. A lease that a token registers in this form counts as a
// ticket's too, because the owner's tickets may change it at any time.
package ticketid

import (
	"crypto/sha256"
	"encoding/base32"
)

const (
	hashBytes = 15
	prefixLen = hashBytes*8/5 + 1 // the hash in base32, and a dot
)

var encoding = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)

// Prefix returns the prefix of all ids that the tickets of an owner may write. It is a hash, so
// that no owner's prefix begins with another's, and a long owner leaves space for the rest.
func Prefix(owner string) string {
	prefix := prefixOf(owner)
	return string(prefix[:])
}

// Matches reports whether a lease with this id and owner is a ticket's.
func Matches(id, owner string) bool {
	if owner == "" || len(id) < prefixLen || id[prefixLen-1] != '.' {
		return false
	}
	prefix := prefixOf(owner)
	return id[:prefixLen] == string(prefix[:])
}

func prefixOf(owner string) (prefix [prefixLen]byte) {
	sum := sha256.Sum256([]byte(owner))
	encoding.Encode(prefix[:], sum[:hashBytes])
	prefix[prefixLen-1] = '.'
	return prefix
}
