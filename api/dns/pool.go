package dns

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"sort"
)

// pool has the instances from which the records of a response are drawn, on two hash rings. A client
// gets the records that follow its own position, as many as fit. So a truncated response is the same
// from every server, and an instance that comes or goes displaces only its own share of it. That
// matters to HAProxy, which uses truncated responses and removes each server that is missing.
type pool struct{ ready, unready []slot }

type slot struct {
	position uint64
	*instance
}

// anywhere is the position of a client that starts at a random instance.
const anywhere = 0

// hashTarget returns a position on a ring. It has no seed, because all servers must agree.
func hashTarget(t target) uint64 {
	key := binary.BigEndian.AppendUint16(make([]byte, 0, 64), t.port)
	sum := sha256.Sum256(append(t.addr.AppendTo(key), t.host...))
	return binary.BigEndian.Uint64(sum[:])
}

// addInstance adds an instance whose record says key. Call sortRings after the last one.
func (p *pool) addInstance(key target, in *instance) {
	if in.ready {
		p.ready = append(p.ready, slot{hashTarget(key), in})
	} else {
		p.unready = append(p.unready, slot{hashTarget(key), in})
	}
}

func (p *pool) sortRings() {
	for _, ring := range [][]slot{p.ready, p.unready} {
		slices.SortFunc(ring, func(a, b slot) int { return cmp.Compare(a.position, b.position) })
	}
}

func (p *pool) isEmpty() bool { return len(p.ready)+len(p.unready) == 0 }

// drawInstances returns the instances whose records fit into space bytes in random order, the ready
// ones first. If more remain, it appends the next one, so that truncateReply cuts it off and sets TC.
func (p *pool) drawInstances(position uint64, space int, recordSize func(*instance) int) (drawn []*instance) {
	for _, ring := range [][]slot{p.ready, p.unready} {
		start := sort.Search(len(ring), func(i int) bool { return ring[i].position >= position })
		if position == anywhere && len(ring) > 0 {
			start = rand.IntN(len(ring))
		}

		first, n := len(drawn), 0
		for ; n < len(ring); n++ {
			in := ring[(start+n)%len(ring)].instance
			drawn = append(drawn, in)
			if space -= recordSize(in); space < 0 {
				break
			}
		}

		fitting := drawn[first : first+n]
		rand.Shuffle(n, func(i, j int) { fitting[i], fitting[j] = fitting[j], fitting[i] })
		if space < 0 {
			break
		}
	}
	return drawn
}
