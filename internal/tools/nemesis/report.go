//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/rollcall/rollcall/internal/tools/history"
)

// row is a line of the final table. It adds up all runs of one scenario.
type row struct {
	tally
	name     string
	faults   int
	recovery time.Duration
}

// noteRow adds a tally to the row with that name, and to the sum.
func (r *testRun) noteRow(name string, t *tally, faults int, back time.Duration) {
	i := slices.IndexFunc(r.rows, func(w row) bool { return w.name == name })
	if i < 0 {
		i, r.rows = len(r.rows), append(r.rows, row{name: name})
	}
	r.rows[i].add(t, faults, back)
	r.sum.add(t, faults, back)
}

func (w *row) add(t *tally, faults int, back time.Duration) {
	w.faults += faults
	w.asked += t.asked
	w.acked += t.acked
	w.findings = append(w.findings, t.findings...)
	w.recovery = max(w.recovery, back)
	if faults > 0 {
		w.outage = max(w.outage, t.outage)
	}
}

// printTable prints all rows and their sum.
func (r *testRun) printTable() {
	out := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(out, "scenario\tfaults\toperations\tacknowledged\tdied early\tlost\tgaps\tother\tlongest outage\tslowest recovery\t")
	r.sum.name = "all"
	for _, w := range append(r.rows, r.sum) {
		fmt.Fprintf(out, "%s\t%d\t%d\t%d\t%d\t%d\t%d\t%d\t%.1f s\t%.1f s\t\n", w.name, w.faults, w.asked, w.acked,
			w.countKinds(early), w.countKinds(lost), w.countKinds(gap), len(w.findings)-w.countKinds(early, lost, gap),
			w.outage.Seconds(), w.recovery.Seconds())
	}
	out.Flush()
}

// printReport prints the table and the findings. If there are findings, it saves the
// report. It returns the exit code. All clients must have stopped.
func (r *testRun) printReport() int {
	fmt.Println()
	r.printTable()
	if r.fleet != nil {
		fmt.Printf("%d events, %d silent leases not checked yet, %d stalls of this program, which excuse %d ends of leases, %.0f s in all\n",
			r.fleet.record.count, len(r.fleet.silents.open), len(r.fleet.clock.stalls), len(r.ledger.excused), time.Since(r.began).Seconds())
	}
	for _, what := range r.ledger.excused[:min(len(r.ledger.excused), 3)] {
		fmt.Println("excused:", what)
	}
	findings := r.ledger.findings
	if len(findings) == 0 && r.completed {
		return 0
	}
	for _, f := range findings[:min(len(findings), 20)] {
		fmt.Printf("%s %s: %s\n", f.at.Format("15:04:05.000"), f.kind, f.text)
	}
	if len(findings) > 0 {
		r.saveReport(findings)
	}
	return 1
}

// saveReport copies the logs of the nodes and the findings to a directory that stays.
func (r *testRun) saveReport(findings []finding) {
	to := r.reportDir()
	err := os.MkdirAll(to, 0o755)
	var text strings.Builder
	for _, f := range findings {
		fmt.Fprintf(&text, "%s %s: %s\n", f.at.Format(time.RFC3339Nano), f.kind, f.text)
	}
	err = cmp.Or(err, os.WriteFile(filepath.Join(to, "findings.txt"), []byte(text.String()), 0o600))
	for _, h := range r.cluster.hosts {
		log, readErr := os.ReadFile(h.LogFile)
		if err == nil && readErr == nil {
			err = os.WriteFile(filepath.Join(to, h.Name+".log"), log, 0o600)
		}
	}
	if err != nil {
		fmt.Println("the report could not be saved:", err)
		return
	}
	fmt.Printf("logs and findings are in %s; again: bin/nemesis %s --seed %d\n", to, strings.Join(os.Args[1:], " "), r.cfg.seed)
}

// kind says which promise was broken, or what else went wrong. The numbers are those of
// the promises in docs/reference/guarantees.md.
type kind string

const (
	early   kind = "early"   // a lease ended although it was renewed in time (3)
	late    kind = "late"    // a silent lease did not end in time (4)
	lost    kind = "lost"    // an acknowledged write is missing (1, 8)
	twice   kind = "twice"   // a write took effect twice (2, 5, 6)
	gap     kind = "gap"     // a watch skipped, repeated or reordered events (7)
	stale   kind = "stale"   // a read was older than it claimed (9)
	differs kind = "differs" // the nodes have different states (10)
	fell    kind = "fell"    // a process ended by itself
	stuck   kind = "stuck"   // the cluster did not recover in time
	refused kind = "refused" // a node refused a request as malformed; either the node or this program is wrong

	voteless kind = "voteless" // a node led without a vote
)

// finding is one broken promise or failure.
type finding struct {
	kind kind
	at   time.Time
	text string
}

// maxFindings is how many findings are kept. More would not help to find the cause.
const maxFindings = 200

// ledger collects the counts and findings of all clients.
type ledger struct {
	mu       sync.Mutex // guards what follows
	asked    int
	acked    int // acknowledged writes
	findings []finding
	tallied  int           // findings that takeTally has returned
	writes   time.Time     // when the last write was acknowledged
	outage   time.Duration // longest time between two acknowledged writes since the last takeTally
	excused  []string      // ends of leases that prove nothing, because this program did not run
}

func newLedger() *ledger { return &ledger{writes: time.Now()} }

func (l *ledger) countAnswer(a *answer, write bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.asked++
	if !write || !a.isOK() {
		return
	}
	l.acked++
	l.outage = max(l.outage, a.got.Sub(l.writes))
	l.writes = a.got
}

func (l *ledger) addFinding(k kind, format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.findings) < maxFindings {
		l.findings = append(l.findings, finding{k, time.Now(), fmt.Sprintf(format, args...)})
	}
}

// addUnlessStopped is addFinding for a failure that the end of ctx would explain.
func (l *ledger) addUnlessStopped(ctx context.Context, k kind, format string, args ...any) {
	if ctx.Err() == nil {
		l.addFinding(k, format, args...)
	}
}

func (l *ledger) addExcused(what string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.excused = append(l.excused, what)
}

// tally holds the counts and findings since the last takeTally.
type tally struct {
	asked, acked int
	outage       time.Duration
	findings     []finding
}

// takeTally returns the counts and findings since the last call. The findings stay in the ledger.
func (l *ledger) takeTally() tally {
	l.mu.Lock()
	defer l.mu.Unlock()
	t := tally{l.asked, l.acked, max(l.outage, time.Since(l.writes)), slices.Clone(l.findings[l.tallied:])}
	l.asked, l.acked, l.outage, l.tallied = 0, 0, 0, len(l.findings)
	return t
}

// countKinds counts the findings of the given kinds.
func (t *tally) countKinds(kinds ...kind) (n int) {
	for _, f := range t.findings {
		if slices.Contains(kinds, f.kind) {
			n++
		}
	}
	return n
}

// decideLimit is the time limit for checking all recorded histories together.
const decideLimit = 2 * time.Minute

// unlinear says that no order of the recorded operations explains all answers.
const unlinear kind = "unlinear"

// checkHistory checks that some order of the operations explains every answer that the
// clients got. Pictures of violations go into the report.
func (r *testRun) checkHistory() {
	began := time.Now()
	err := r.fleet.history.Check(r.reportDir(), decideLimit)
	begun, open := r.fleet.history.Len()
	fmt.Printf("%7s %d operations recorded, %d of them open, judged in %.1f s\n", "", begun, open, time.Since(began).Seconds())
	switch {
	case errors.Is(err, history.ErrViolation), errors.Is(err, history.ErrAnswer), err != nil && !errors.Is(err, history.ErrUndecided):
		r.ledger.addFinding(unlinear, "%v", err)
	case err != nil:
		fmt.Printf("%7s %v\n", "", err)
	}
}

// reportDir returns the directory for the report of a failed run.
func (r *testRun) reportDir() string {
	name := fmt.Sprintf("seed-%d-%s", r.cfg.seed, r.began.UTC().Format("20060102-150405"))
	dir, err := filepath.Abs(filepath.Join(r.cfg.report, name))
	if err != nil {
		return filepath.Join(r.cfg.report, name)
	}
	return dir
}
