package loadgen

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/loadgen/driver"
)

// lease is a lease that a worker renews.
type lease struct {
	id     string
	number int    // index in the cohort; the lease's id and data follow from it
	epoch  uint64 // 0: not granted
	seq    uint64 // of the last acknowledged renewal

	renewed int64 // when the last acknowledged renewal or the grant was sent, in Unix ms; 0: unknown, or the lease ended within its TTL
}

// mayHaveEnded says that the lease may have ended by now, because no acknowledged
// renewal was sent within its TTL. Either the driver was late or the cluster did not
// response.
func (l *lease) mayHaveEnded(ttl time.Duration, now time.Time) bool {
	return l.renewed != 0 && now.UnixMilli()-l.renewed > ttl.Milliseconds()
}

// noteEnd records that a renewal found the lease ended, and says whether the renewal was
// late. If it was not, the cluster is at fault, and mayHaveEnded stays false from now on.
func (l *lease) noteEnd(ttl time.Duration, now time.Time) (late bool) {
	if late = l.mayHaveEnded(ttl, now); !late {
		l.renewed = 0
	}
	return late
}

// register registers a lease with a JSON body, and returns the revision of the grant.
func (c *conn) register(l *lease, body []byte) (revision uint64, err error) {
	sent := time.Now()
	response, err := c.call("PUT", c.pathOf(wire.PathLeases, "/", l.id), wire.TypeJSON, body)
	if err != nil {
		return 0, err
	}
	return l.noteGrant(jsonCodec.decodeGrant, response, sent)
}

var errBadGrant = errors.New("read grant")

// noteGrant decodes the response to a registration that was sent at the given time.
func (l *lease) noteGrant(decode func([]byte) (wire.Grant, error), response []byte, sent time.Time) (revision uint64, err error) {
	g, err := decode(response)
	if err != nil {
		return 0, fmt.Errorf("%w: %w", errBadGrant, err)
	}
	if g.Epoch == 0 {
		return 0, fmt.Errorf("%w: no epoch in %.200q", errBadGrant, response)
	}
	l.epoch = g.Epoch
	l.seq = 0
	l.renewed = sent.UnixMilli()
	return g.Revision, nil
}

// renew sends one heartbeat, and returns the number of renewals that it counts for.
func (c *conn) renew(l *lease) (renewals int64, err error) {
	sent := time.Now()
	c.body = append(appendBeatMembers(append(c.body[:0], '{'), l), '}')
	response, err := c.call("POST", c.pathOf(wire.PathLeases, "/", l.id, "/heartbeat"), wire.TypeJSON, c.body)
	if err != nil {
		return 0, err
	}
	return l.noteRenewal(sent, bytes.Contains(response, jsonCodec.duplicate)), nil
}

// noteRenewal records an acknowledged heartbeat that was sent at the given time. A
// duplicate counts for no renewal: an earlier heartbeat with its seq was committed, but
// the response was lost.
func (l *lease) noteRenewal(sent time.Time, duplicate bool) (renewals int64) {
	l.seq, l.renewed = l.seq+1, sent.UnixMilli()
	if duplicate {
		return 0
	}
	return 1
}

// release ends a lease, and returns the revision of its end.
func (c *conn) release(l *lease) (revision uint64, err error) {
	var end wire.Certificate
	err = c.callJSON("DELETE", c.pathOf(wire.PathLeases, "/", l.id, "?epoch=", strconv.FormatUint(l.epoch, 10)), nil, &end)
	if err == nil || isLeaseEnded(problemOf(err).Code) {
		l.epoch = 0
	}
	return end.Revision, err
}

// toggle registers a lease that is not granted, and otherwise releases it. It returns the
// revision of the change.
func (c *conn) toggle(l *lease, body []byte) (revision uint64, err error) {
	if l.epoch == 0 {
		return c.register(l, body)
	}
	return c.release(l)
}

// fullID is the least length of the ids of full leases, in bytes.
const fullID = 40

// leaseTemplate is the data of a cohort's leases: a service and a TTL. Full leases also
// have an id of at least 40 bytes, an address, a port, two tags and one pair of meta.
type leaseTemplate struct {
	service string
	ttl     time.Duration
	full    bool
}

// leaseID returns the id of the nth lease.
func (s *leaseTemplate) leaseID(prefix string, n int) string {
	digits := strconv.Itoa(n)
	if missing := fullID - len(prefix) - len(digits); s.full && missing > 0 {
		digits = strings.Repeat("0", missing) + digits
	}
	return prefix + digits
}

// registration returns the registration of the nth lease. Full leases have 16,777,216
// different addresses.
func (s *leaseTemplate) registration(n int) wire.Registration {
	r := wire.Registration{Service: s.service, TTLMS: s.ttl.Milliseconds()}
	if s.full {
		r.Address, r.Port = fmt.Sprintf("10.%d.%d.%d", byte(n>>16), byte(n>>8), byte(n)), 8080
		r.Tags, r.Meta = []string{"v2", "eu"}, map[string]string{"zone": "a"}
	}
	return r
}

// body returns the registration of the nth lease in JSON.
func (s *leaseTemplate) body(n int) []byte {
	body, _ := json.Marshal(s.registration(n)) // cannot fail for plain values
	return body
}

// cohort is a set of leases that are granted, renewed and ended together. Each phase
// divides the leases among new workers, because granting and ending is fastest over a
// certain number of connections, however few renew.
type cohort struct {
	*Target
	leaseTemplate
	leases []lease
	batch  int // the most heartbeats in one batch
}

const (
	// grantWorkers is how many connections grant and end leases. A large cohort is granted
	// over up to manyGrantWorkers, so that more grants share a Raft entry.
	grantWorkers     = 128
	manyGrantWorkers = 768

	cleanupMax = 60 * time.Second // the time limit for ending all leases
)

// newCohort returns n leases that are numbered from first.
func newCohort(t *Target, template leaseTemplate, first, n int) *cohort {
	c := &cohort{Target: t, leaseTemplate: template, leases: make([]lease, n), batch: 1_000}
	for i := range c.leases {
		c.leases[i] = lease{id: c.leaseID(t.Prefix, first+i), number: first + i}
	}
	return c
}

// newFullCohort returns full leases of a service that only this run uses.
func newFullCohort(t *Target, n int, ttl time.Duration) *cohort {
	return newCohort(t, leaseTemplate{service: serviceOf(t.Prefix), ttl: ttl, full: true}, 0, n)
}

// grant registers all leases over n connections, or more if that is useful, and returns
// the counts. The first final refusal ends the grants of all workers.
func (c *cohort) grant(ctx context.Context, n int) (*tally, error) {
	p := c.newPool(ctx, c.leases, max(n, grantWorkers))
	defer p.close()
	defer c.reportPhase(Progress{Phase: PhaseGrant, Total: int64(len(c.leases))}, p.counts)()
	err := p.run(func(w *worker) error { return w.grantLeases(w.pace(driver.Schedule{})) })
	return sum(p.tallies), err
}

// errTooShort is returned if leases end while others are still being granted.
var errTooShort = errors.New("leases ended while others were granted: their TTL is too short for so many")

// grantWhileRenewing is like grant, but renews the granted leases meanwhile. So there may
// be more leases than can be granted within a TTL. If a lease ends meanwhile, that is an
// error, too: the cohort must be complete.
func (c *cohort) grantWhileRenewing(ctx context.Context) (*tally, error) {
	p := c.newPool(ctx, c.leases, max(grantWorkers, min(len(c.leases)/100, manyGrantWorkers)))
	defer p.close()
	var beats tallies
	for range p.workers {
		beats.add()
	}
	defer c.reportPhase(Progress{Phase: PhaseGrant, Total: int64(len(c.leases))}, func() (int64, int64) {
		granted, failedGrants := p.counts()
		_, failedBeats := beats.counts()
		return granted, failedGrants + failedBeats
	})()
	var finished atomic.Int64 // workers that have all their leases
	all := make(chan struct{})
	err := p.run(func(w *worker) error {
		keeper := *w // shares the connection, and counts renewals apart from grants
		keeper.tally = beats[w.number]
		due := time.Now().Add(c.ttl / renewalsPerTTL)
		renewIfDue := func(granted int) {
			if now := time.Now(); !now.Before(due) {
				keeper.renewInBatches(w.leases[:granted], nil)
				due = now.Add(c.ttl / renewalsPerTTL)
			}
		}
		for i := range w.leases {
			for w.leases[i].epoch == 0 && w.ctx.Err() == nil {
				renewIfDue(i)
				if err := w.grantLease(&w.leases[i], time.Now()); err != nil {
					return err
				}
			}
		}
		if finished.Add(1) == int64(len(p.workers)) {
			close(all)
		}
		for !waitFor(w.ctx, all, time.Until(due)) && w.ctx.Err() == nil {
			renewIfDue(len(w.leases))
		}
		return nil
	})
	if lost := sum(beats).lost; lost > 0 && err == nil {
		err = fmt.Errorf("%w: %d of %d leases", errTooShort, lost, len(c.leases))
	}
	return sum(p.tallies), err
}

// dropEnded removes the leases that the workers have found ended.
func (c *cohort) dropEnded() {
	c.leases = slices.DeleteFunc(c.leases, func(l lease) bool { return l.epoch == 0 })
}

// end ends the leases within cleanupMax, even after an interrupt. It returns how many it
// could not end.
func (c *cohort) end(ctx context.Context) (left int) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupMax)
	defer cancel()
	p := c.newPool(ctx, c.leases, grantWorkers)
	defer p.close()
	defer c.reportPhase(Progress{Phase: PhaseEnd, Total: int64(len(c.leases))}, p.counts)()
	p.each((*worker).endLeases)
	c.dropEnded()
	return len(c.leases)
}

// losses counts leases that are not in the state that was acknowledged.
type losses struct {
	renewals int64 // leases whose last acknowledged renewal is missing
	ended    int64 // leases that are missing or have another epoch

	unverified int64 // leases that are missing, but had not been renewed within their TTL before the check, so that they had to end
}

// verify reads all leases of the cohort from the leader and counts the losses. It forgets
// the lost leases, so that they are counted only once. Nobody may renew the leases
// meanwhile.
func (c *cohort) verify(ctx context.Context) (losses, error) {
	there := make(map[string]lease, len(c.leases))
	reader := newConn(ctx, c.Target, 0)
	defer reader.close()
	query := fmt.Sprintf("?service=%s&limit=%d&consistency=%s&fields=id,epoch,seq", c.service, wire.MaxLimit, readLeader)
	for cursor := ""; ; {
		var page wire.AlivePage
		if err := reader.getWithRetry(reader.pathOf(wire.PathAlive, query, cursor), &page); err != nil {
			return losses{}, fmt.Errorf("list the leases: %w", err)
		}
		for _, l := range page.Alive {
			there[l.ID] = lease{epoch: l.Epoch, seq: l.Seq}
		}
		if page.NextCursor == "" {
			return c.compareLeases(there, time.Now()), nil
		}
		cursor = "&cursor=" + url.QueryEscape(page.NextCursor)
	}
}

// compareLeases compares the leases with those that were read from the leader by now,
// and forgets the missing ones.
func (c *cohort) compareLeases(there map[string]lease, now time.Time) (found losses) {
	living := c.leases[:0]
	for _, l := range c.leases {
		is, ok := there[l.id]
		if !ok || is.epoch != l.epoch {
			if l.mayHaveEnded(c.ttl, now) {
				found.unverified++
			} else {
				found.ended++
			}
			continue
		}
		if is.seq < l.seq {
			found.renewals++
			l.seq = is.seq
		}
		living = append(living, l)
	}
	c.leases = living
	return found
}
