//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/tools/lab"
)

// stepDownAfter is how long nodes with default settings keep a leader that has lost contact
// with them, at most. The followers usually replace it after 1 s.
const stepDownAfter = 1800 * time.Millisecond

// Time limits of a run.
const (
	foundLimit   = 30 * time.Second  // for the nodes to found a cluster
	recoverLimit = 30 * time.Second  // for the cluster to recover after a scenario
	shortest     = 2 * stepDownAfter // shortest duration of a fault, so that a new leader serves before it ends
	longest      = 11 * time.Second  // longest duration of a fault, longer than every TTL; a fault that needs at least so long may take half as long again
	catchUp      = 20 * time.Second  // for watchers and lease holders to catch up after a recovery
)

// pollEvery is the time between two checks of a condition.
const pollEvery = 50 * time.Millisecond

// testRun is one run of nemesis: a cluster, its clients, and one scenario after
// another.
type testRun struct {
	cfg       config
	cluster   *cluster
	fleet     *fleet
	ledger    *ledger
	scenarios []scenario
	rows      []row
	sum       row
	began     time.Time
	completed bool // all scenarios and checks were run
}

// runAll runs the scenarios and checks. An error says why it could not finish. Broken
// promises are findings in the ledger, not errors.
func (r *testRun) runAll(ctx context.Context) error {
	fmt.Printf("seed %d, %d voters, %d spares, %d edges, %d scenarios\n", r.cfg.seed, r.cfg.nodes, r.cfg.spares, r.cfg.edges, len(r.scenarios))
	if err := r.cluster.Start(); err != nil {
		return err
	}
	if err := r.cluster.waitUntilReady(ctx, foundLimit); err != nil {
		return fmt.Errorf("found a cluster: %w", err)
	}
	r.fleet = newFleet(r.ledger, r.cluster.Endpoints(), r.cluster.highestRevision(ctx))
	r.fleet.start(ctx)
	defer r.fleet.stop()
	backoff.Sleep(ctx, steadyTTL/2)
	r.ledger.takeTally()
	for list := withEachFault(upgrade); len(r.cluster.outdated()) > 0; {
		if err := r.runScenario(ctx, list[r.cluster.random.IntN(len(list))], ""); err != nil {
			return err
		}
	}
	if err := r.runRounds(ctx); err != nil {
		return err
	}
	return r.checkAtRest(ctx)
}

// runRounds runs every scenario once, or repeats all of them until the time is over.
func (r *testRun) runRounds(ctx context.Context) error {
	order := rand.New(rand.NewPCG(r.cfg.seed, 1))
	for {
		list := slices.Clone(r.scenarios)
		if r.cfg.duration > 0 {
			order.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
		}
		for i, s := range list {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if r.cfg.duration > 0 && time.Since(r.began) > r.cfg.duration {
				return nil
			}
			if err := r.runScenario(ctx, s, fmt.Sprintf("%d/%d", i+1, len(list))); err != nil {
				return err
			}
		}
		if r.cfg.duration == 0 {
			return nil
		}
	}
}

// runScenario injects the faults of a scenario, waits, takes the faults back, and
// checks the cluster.
func (r *testRun) runScenario(ctx context.Context, s scenario, place string) error {
	r.fleet.unrest.begin()
	what, heal, err := r.injectFaults(ctx, s)
	if errors.Is(err, lab.ErrMissing) && os.Getenv("CI") == "" {
		r.fleet.unrest.end()
		fmt.Printf("%7s %s is left out: %v\n", place, s, err)
		return nil
	}
	if err != nil {
		return err
	}
	lasts := r.pickDuration(s)
	backoff.Sleep(ctx, lasts)
	if err := heal(); err != nil {
		r.ledger.addFinding(stuck, "%s: %v", what, err)
		return fmt.Errorf("heal %s: %w", s, err)
	}
	back, err := r.waitForRecovery(ctx)
	r.fleet.unrest.end()
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		r.ledger.addFinding(stuck, "%s: %v", what, err)
		return fmt.Errorf("%s: %w", what, err)
	}
	r.checkCluster(ctx, s.String())
	t := r.ledger.takeTally()
	r.noteRow(s.String(), &t, len(s), back)
	fmt.Printf("%7s %-44s %4.1f s: %5d requests, %5d acknowledged writes, longest outage %4.1f s, recovered in %4.1f s%s\n",
		place, what, lasts.Seconds(), t.asked, t.acked, t.outage.Seconds(), back.Seconds(), describeFindings(&t))
	return ctx.Err()
}

// pickDuration returns how long the faults of a scenario last.
func (r *testRun) pickDuration(s scenario) time.Duration {
	least, spread := shortest, float64(longest-shortest)
	for _, f := range s {
		if f.least > least {
			least, spread = f.least, spread/2
		}
	}
	return least + time.Duration(r.cluster.random.Float64()*spread)
}

// waitForRecovery waits until the cluster is ready, and returns how long that took.
func (r *testRun) waitForRecovery(ctx context.Context) (time.Duration, error) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, recoverLimit)
	defer cancel()
	for {
		r.restartFallen()
		if err := r.cluster.WaitReady(ctx); err == nil || !backoff.Sleep(ctx, time.Second) {
			return time.Since(began), err
		}
	}
}

func describeFindings(t *tally) string {
	if len(t.findings) == 0 {
		return ""
	}
	return fmt.Sprintf("; %d FINDINGS, the first: %s: %s", len(t.findings), t.findings[0].kind, t.findings[0].text)
}

// injectFaults injects the faults of a scenario, up to two seconds apart, and half of them within 250 ms.
func (r *testRun) injectFaults(ctx context.Context, s scenario) (string, lab.Undo, error) {
	var all []string
	in := &injection{cluster: r.cluster, leader: r.cluster.findLeader(ctx)}
	for i, f := range s {
		if i > 0 {
			backoff.Sleep(ctx, time.Duration(math.Pow(r.cluster.random.Float64(), 3)*float64(2*time.Second)))
		}
		all = append(all, f.inject(ctx, in))
		if in.err != nil {
			return "", nil, errors.Join(fmt.Errorf("%s: %w", all[i], in.err), in.heal())
		}
	}
	return strings.Join(all, " and "), in.heal, nil
}

// restartFallen reports processes that have ended by themselves, and starts them again.
func (r *testRun) restartFallen() {
	for _, n := range r.cluster.Nodes {
		if err := n.ExitError(); err != nil {
			r.ledger.addFinding(fell, "%v", err)
			if err := n.Start(); err != nil {
				r.ledger.addFinding(stuck, "%v", err)
			}
		}
	}
}

// checkCluster checks the recovered cluster after a scenario, while the clients go on.
func (r *testRun) checkCluster(ctx context.Context, name string) {
	healed := time.Now()
	if !backoff.Poll(ctx, pollEvery, catchUp, func() bool { return r.fleet.renewedSince(healed) }) && ctx.Err() == nil {
		r.ledger.addFinding(stuck, "%s: not every steady lease was renewed within %v of the recovery", name, catchUp)
	}
	r.compareNodes(ctx, "at_revision", r.cluster.highestRevision(ctx), r.fleet.watchers)
	for _, b := range r.fleet.mailboxes {
		b.checkUnread(time.Now().Add(-catchUp))
	}
	r.checkLeaderVotes(ctx)
	r.restartFallen()
}

func (f *fleet) renewedSince(at time.Time) bool {
	return !slices.ContainsFunc(f.holders, func(h *holder) bool {
		h.mu.Lock()
		defer h.mu.Unlock()
		return h.ackedAt.Before(at)
	})
}

// compareNodes reads the events up to a revision from every node. It checks that all
// nodes agree, and that the watchers and silent leases match the events. parameter names the
// revision in the request for the living leases.
func (r *testRun) compareNodes(ctx context.Context, parameter string, revision uint64, watchers []*watcher) {
	events, err := r.fleet.extendRecord(ctx, revision)
	if err != nil {
		r.ledger.addUnlessStopped(ctx, stuck, "%v", err)
		return
	}
	for _, w := range watchers {
		if !backoff.Poll(ctx, pollEvery, catchUp, func() bool { return w.compareEvents(events, revision) }) && ctx.Err() == nil {
			r.ledger.addFinding(gap, "%s has events up to revision %d, and got no more within %v after the recovery, although there is revision %d", w.name, w.lastRevision(), catchUp, revision)
		}
	}
	r.fleet.silents.checkEnds(r.fleet.record.ends)

	q := fmt.Sprint(parameter, "=", revision)
	r.compareOnNodes(ctx, "living leases, "+q, func(node string) (string, error) { return r.fleet.listAlive(ctx, node, q) })
}

// compareOnNodes checks that read returns the same text for every node. It returns false if a
// node cannot be read.
func (r *testRun) compareOnNodes(ctx context.Context, what string, read func(node string) (string, error)) bool {
	var first string
	for i, node := range r.fleet.nodes {
		text, err := read(node)
		switch {
		case err != nil:
			r.ledger.addUnlessStopped(ctx, stuck, "read %s on %s: %v", what, node, err)
			return false
		case i == 0:
			first = text
		case text != first:
			r.ledger.addFinding(differs, "%s on %s:\n%s\non %s:\n%s", what, r.fleet.nodes[0], first, node, text)
		}
	}
	return true
}

// listAlive returns the living leases that a node lists, as text, without the members
// that only this node knows.
func (f *fleet) listAlive(ctx context.Context, node, q string) (string, error) {
	text, cursor := "", ""
	for {
		var page wire.AlivePage
		if err := f.getJSON(ctx, node, wire.PathAlive+"?limit=1000&"+q+cursor, 7*time.Second, &page); err != nil {
			return "", err
		}
		for _, l := range page.Alive {
			l.Late, l.Flapping, l.RTTMS, l.ExpiresInMS = false, false, nil, 0
			text += asJSON(l) + "\n"
		}
		if page.NextCursor == "" {
			return text, nil
		}
		cursor = "&cursor=" + page.NextCursor
	}
}

// Time limits at the end of a run, when all clients have stopped. The leader proposes a
// comparison of digests every 10 s, and a node that differs then ends itself. Every
// lease must end, which takes longer on a busy machine, because the judge of leases
// stalls.
const (
	settled  = 13 * time.Second
	allEnded = time.Minute
)

// checkAtRest stops the clients and compares the state of all nodes.
func (r *testRun) checkAtRest(ctx context.Context) error {
	fmt.Printf("%7s all clients stop; every lease must end, and all nodes must have the same state\n", "")
	r.fleet.stop()
	backoff.Sleep(ctx, settled)
	if err := r.cluster.waitUntilReady(ctx, recoverLimit); err != nil {
		r.ledger.addFinding(stuck, "at the end: %v", err)
		return err
	}
	r.waitForLeaseEnds(ctx)
	revision := r.cluster.highestRevision(ctx)
	r.compareNodes(ctx, "min_revision", revision, nil) // the watches have ended
	for _, b := range r.fleet.mailboxes {
		r.compareMail(ctx, b, revision)
	}
	r.restartFallen()
	r.checkPastLeaders()
	r.checkHistory()
	t := r.ledger.takeTally()
	r.noteRow("the end", &t, 0, 0)
	r.completed = ctx.Err() == nil
	return ctx.Err()
}

// waitForLeaseEnds waits until all leases have ended, because nobody renews them any
// more.
func (r *testRun) waitForLeaseEnds(ctx context.Context) {
	var list string
	gone := backoff.Poll(ctx, pollEvery, allEnded, func() bool {
		var err error
		list, err = r.fleet.listAlive(ctx, r.fleet.nodes[0], fmt.Sprintf("min_revision=%d", r.cluster.highestRevision(ctx)))
		return err == nil && list == ""
	})
	if !gone && ctx.Err() == nil {
		r.ledger.addFinding(late, "leases that live %v after the last renewal:\n%s", settled+allEnded, list)
	}
}

// compareMail checks that every node holds the same messages in a mailbox, and that
// every acknowledged message was read or is still there.
func (r *testRun) compareMail(ctx context.Context, b *mailbox, revision uint64) {
	complete := r.compareOnNodes(ctx, b.id, func(node string) (string, error) {
		var page wire.MessagesPage
		err := r.fleet.getJSON(ctx, node, b.path(fmt.Sprint("/messages?limit=1000&min_revision=", revision)), 7*time.Second, &page)
		for i, m := range page.Messages {
			page.Messages[i].ExpiresInMS = 0 // it depends on the time of the read
			b.read[m.ID] = true
		}
		return asJSON(page), err
	})
	for _, l := range b.sent {
		if complete && !b.read[l.id] {
			r.ledger.addFinding(lost, "message %s was acknowledged with offset %d, was never read and is missing (the reader acknowledged all up to %d)", l.id, l.offset, b.ackedUpTo)
		}
	}
}
