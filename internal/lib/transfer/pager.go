package transfer

import (
	"cmp"
	"time"
)

const (
	firstPage = 8 << 10 // 4 s at 16 kbit/s, which a lease with the default TTL survives
	minPage   = 4 << 10 // below this, headers and acks take too much of the link
	maxPage   = 8 << 20
	maxGrowth = 4 // a traffic shaper lets a short burst pass at full speed

	// maxLatency limits what counts as the link's latency, since a long poll adds its wait to that.
	maxLatency = 2 * time.Second
)

// Pager sizes the pages of a backlog by the rate at which the last one arrived. The zero value is
// ready for use.
//
// At 64 kbit/s with a round trip of 0.1 s, a page of 4,000 bytes takes 0.6 s. With a target of
// 1.25 s, the next one has 4,000 × 1.35 / 0.6 = 9,000 bytes, and the size settles at 10,000. A
// request that had to wait for messages looks slow, so each burst starts with a small page.
type Pager struct {
	// ItemBytes is the average size of an item, or a guess before the first page; 0 if unknown.
	ItemBytes int

	bytes   int
	latency time.Duration // the shortest wait for the beginning of a response
}

// Bytes returns the size of the next page.
func (p *Pager) Bytes() int { return cmp.Or(p.bytes, firstPage) }

// Limit returns how many items fill the next page, up to most. It bounds the pages of a server
// that cannot count bytes. Small items need no such bound.
func (p *Pager) Limit(most int) int {
	if p.ItemBytes*most <= maxGrowth*firstPage {
		return most
	}
	return min(most, p.Bytes()/p.ItemBytes+1)
}

// Record takes the measurements of a page that was requested at the time asked and has just
// arrived. The next page should occupy the link for the time target.
func (p *Pager) Record(r *Request, asked time.Time, items int, target time.Duration) {
	if items > 0 {
		p.ItemBytes = r.Bytes / items
	}
	p.latency = min(cmp.Or(p.latency, maxLatency), max(r.Responded.Sub(asked), time.Microsecond))

	factor := float64(target+p.latency) / float64(max(time.Since(asked), time.Microsecond))
	size := int(float64(r.Bytes) * min(factor, maxGrowth))
	if factor >= 1 {
		size = max(size, p.Bytes()) // a page that was not full says little about the link
	}
	p.bytes = min(max(size, minPage), maxPage)
}
