package ticket

import (
	"fmt"
	"hash/maphash"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
)

// Names is the set of services or owners that a claim lists. The zero value is empty.
//
// A node keeps the claims of every session, so an exact name is stored as a 64-bit hash: 8 bytes,
// however long it is. The seed never leaves the process, so nobody can search for a collision, and
// a guess succeeds with a probability below 2^-54.
type Names struct {
	hashes   []uint64 // sorted
	prefixes []string
}

var seed = maphash.MakeSeed()

// newNames returns the set of entries, each a name, or a prefix and a star. An entry that is no valid
// name matches no request, and does not spoil the others.
func newNames(entries []string) (Names, error) {
	if len(entries) > wire.MaxNames {
		return Names{}, fmt.Errorf("%d entries: at most %d", len(entries), wire.MaxNames)
	}
	n := Names{hashes: make([]uint64, 0, len(entries))}
	for _, entry := range entries {
		if prefix, ok := strings.CutSuffix(entry, "*"); ok {
			n.prefixes = append(n.prefixes, prefix)
		} else {
			n.hashes = append(n.hashes, maphash.String(seed, entry))
		}
	}
	if len(n.prefixes) > wire.MaxTicketPatterns {
		return Names{}, fmt.Errorf("%d entries end in *: at most %d", len(n.prefixes), wire.MaxTicketPatterns)
	}
	slices.Sort(n.hashes)
	return n, nil
}

// Has reports whether the set has a name. No set has the empty one.
func (n *Names) Has(name string) bool {
	if name == "" {
		return false
	}
	_, found := slices.BinarySearch(n.hashes, maphash.String(seed, name))
	return found || slices.ContainsFunc(n.prefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}
