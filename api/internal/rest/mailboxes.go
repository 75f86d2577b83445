package rest

import (
	"cmp"
	"context"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/status"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/mail"
)

// The pause after a scan of mailboxes, which is about 50 times its work (BenchmarkScans).
const (
	pausePerMailbox = time.Microsecond
	pausePerListed  = 40 * time.Microsecond // for an item that is kept and sorted
)

// The values of the parameter order.
const (
	orderID     = "id"
	orderOldest = "oldest"
)

// mailboxLists has the list of each namespace with mail.
type mailboxLists map[string]*mailboxList

// mailboxList has the mailboxes of a namespace that have pending messages or dead letters.
type mailboxList struct {
	rows   []wire.MailboxCount  // by id
	before []wire.MailboxTotals // before[i] is the sum of rows[:i]
	oldest []int                // indexes of rows, by falling age
}

func scanMailboxes(node backend.Node) (mailboxLists, time.Duration) {
	all := make(mailboxLists)
	positions := scanReplica(node, stepMailboxes, func(b *mail.Count) {
		list := all[b.NS]
		if list == nil {
			list = new(mailboxList)
			all[b.NS] = list
		}
		list.rows = append(list.rows, wire.MailboxCount{ID: b.ID, Pending: b.Pending, Dead: b.Dead, OldestAgeMS: b.OldestAgeMS})
	})
	pause := time.Duration(positions) * pausePerMailbox
	for _, list := range all {
		list.sortAndSum()
		pause += time.Duration(len(list.rows)) * pausePerListed
	}
	return all, pause
}

func (l *mailboxList) sortAndSum() {
	slices.SortFunc(l.rows, func(a, b wire.MailboxCount) int { return strings.Compare(a.ID, b.ID) })
	// A scan may see a mailbox twice that was forgotten and opened again meanwhile.
	l.rows = slices.CompactFunc(l.rows, func(a, b wire.MailboxCount) bool { return a.ID == b.ID })
	l.before, l.oldest = make([]wire.MailboxTotals, len(l.rows)+1), make([]int, len(l.rows))
	for i, row := range l.rows {
		l.before[i+1] = wire.MailboxTotals{Mailboxes: i + 1, Pending: l.before[i].Pending + row.Pending, Dead: l.before[i].Dead + row.Dead}
		l.oldest[i] = i
	}
	slices.SortFunc(l.oldest, func(a, b int) int {
		return cmp.Or(cmp.Compare(l.rows[b].OldestAgeMS, l.rows[a].OldestAgeMS), a-b)
	})
}

// rowRange is rows[from:to] of a mailboxList.
type rowRange struct{ from, to int }

// visibleRanges returns the rows that the id patterns of the caller's token cover, as
// ranges in rising order that neither overlap nor are empty.
func (l *mailboxList) visibleRanges(who access.Caller) []rowRange {
	patterns := []string{"*"}
	if who.Token != nil && len(who.Token.IDs) > 0 {
		patterns = who.Token.IDs
	}
	ranges := make([]rowRange, len(patterns))
	for i, pattern := range patterns {
		first := strings.TrimSuffix(pattern, "*")
		from := sort.Search(len(l.rows), func(i int) bool { return l.rows[i].ID >= first })
		count := sort.Search(len(l.rows)-from, func(i int) bool { return !access.MatchesID(pattern, l.rows[from+i].ID) })
		ranges[i] = rowRange{from, from + count}
	}
	slices.SortFunc(ranges, func(a, b rowRange) int { return a.from - b.from })
	disjoint, end := ranges[:0], 0
	for _, r := range ranges {
		if r.from = max(r.from, end); r.from < r.to {
			disjoint, end = append(disjoint, r), r.to
		}
	}
	return disjoint
}

func (l *mailboxList) sumRanges(ranges []rowRange) (sum wire.MailboxTotals) {
	for _, r := range ranges {
		from, to := l.before[r.from], l.before[r.to]
		sum.Mailboxes += to.Mailboxes - from.Mailboxes
		sum.Pending += to.Pending - from.Pending
		sum.Dead += to.Dead - from.Dead
	}
	return sum
}

// pageByID returns the rows of the ranges after an id, and whether there are more.
func (l *mailboxList) pageByID(ranges []rowRange, after string, limit int) (page []wire.MailboxCount, more bool) {
	page = []wire.MailboxCount{}
	start := sort.Search(len(l.rows), func(i int) bool { return l.rows[i].ID > after })
	for _, r := range ranges {
		for i := max(start, r.from); i < r.to; i++ {
			if len(page) == limit {
				return page, true
			}
			page = append(page, l.rows[i])
		}
	}
	return page, false
}

// oldestRows returns the rows of the ranges whose messages have waited longest.
func (l *mailboxList) oldestRows(ranges []rowRange, limit int) []wire.MailboxCount {
	page := []wire.MailboxCount{}
	for _, i := range l.oldest {
		if len(page) == limit {
			break
		}
		if slices.ContainsFunc(ranges, func(r rowRange) bool { return r.from <= i && i < r.to }) {
			page = append(page, l.rows[i])
		}
	}
	return page
}

func isOrder(text string) string {
	if text != orderID && text != orderOldest {
		return "want id or oldest"
	}
	return ""
}

// GetMailboxes lists the mailboxes that have mail, as far as the caller's token covers them.
func (s *Mail) GetMailboxes(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	_, order := r.Query.Limit(), r.Query.Text(params.Order, isOrder) // beginPage returns their first problem
	p, err := beginPage(s.Service, r, params.ListKey("mailboxes").With(r.NS, cmp.Or(order, orderID)))
	if err != nil {
		return exchange.Response{}, err
	}
	res, err := s.mailboxes.resultFor(ctx, s.Service, r, p.from.Revision)
	if err != nil {
		return exchange.Response{}, err
	}
	list := cmp.Or(res.value[r.NS], new(mailboxList))
	ranges := list.visibleRanges(r.Caller)
	body := wire.MailboxesPage{Totals: list.sumRanges(ranges), AgeMS: res.ageMS()}
	if r.Caller.CountsAllMail() {
		s.Node.View(func(replica *registry.Replica, _ time.Duration) { body.Waiting = replica.Mail().WaitingIn(r.NS) })
	}
	var more bool
	if order == orderOldest { // ages change all the time, so no cursor could continue this order
		body.Mailboxes = list.oldestRows(ranges, min(p.limit, body.Totals.Mailboxes))
	} else {
		body.Mailboxes, more = list.pageByID(ranges, p.from.After, p.limit)
	}
	for rows := range slices.Chunk(body.Mailboxes, wire.DefaultLimit) { // short views, so that renewals do not wait
		s.Node.View(func(replica *registry.Replica, _ time.Duration) {
			for i := range rows {
				rows[i].LeaseState = status.InstanceStateName(replica, r.NS, rows[i].ID)
			}
		})
	}
	if more {
		body.NextCursor = p.nextCursor(r, body.Mailboxes[p.limit-1].ID)
	}
	return exchange.OK(body), nil
}

func stepMailboxes(r *registry.Replica, from int, mono time.Duration, found []mail.Count) ([]mail.Count, int, bool) {
	return r.Mail().ScanMailboxes(from, r.ClusterNow(mono), found)
}
