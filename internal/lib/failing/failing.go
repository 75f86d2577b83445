// Package failing keeps the list of a node's background tasks that keep failing. A task reports
// the result of each attempt; the node shows the list in GET /v1/node and in a metric, and
// rollcall doctor fails while it is not empty.
package failing

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	maxFailures   = 64   // further ones are not listed; the node is not green anyway
	maxCauseBytes = 1024 // a longer cause is cut
)

// Task describes a background task. Declare it as a variable beside the code that runs it.
type Task struct {
	Name    string // the metric's label, such as "snapshot"
	Subject string // tells apart instances of one task, such as the follower's node id; see For

	// Problem continues a sentence that begins with the node's id: "cannot take snapshots, so
	// its log grows". Cure says what to do, in the imperative. Every reader of the metrics sees
	// both, so paths and errors belong in the cause.
	Problem, Cure string

	// Grace is how long attempts must have failed, from the first to the latest, before the
	// task is listed. Zero lists it at the first failure.
	Grace time.Duration
	// Expiry is how long after the latest failure the task is forgotten. Set it if attempts may
	// cease without a success, as when a follower is removed. Zero: only a success ends it.
	Expiry time.Duration

	// Minor is set if the node works without the task. Then doctor only warns, and the metric, on which an
	// alert rule depends, leaves the task out.
	Minor bool
}

// For returns the instance of the task that concerns a subject.
func (t Task) For(subject string) Task {
	t.Subject = subject
	return t
}

// Failure is a task that keeps failing.
type Failure struct {
	Task
	Cause       string // the error of the latest attempt
	First, Last time.Time
}

type key struct{ name, subject string }

// Tasks is the list of one node. The zero value is ready, and a nil *Tasks ignores reports.
// Its methods may be called concurrently and under any lock.
type Tasks struct {
	mu       sync.Mutex
	failures map[key]Failure
}

// Report records the result of an attempt: an error starts or continues the task's failure, and
// nil ends it. The error ends up in bundles for bug reports, so it must name no lease or client.
func (l *Tasks) Report(t Task, err error) {
	if l == nil {
		return
	}
	k := key{t.Name, t.Subject}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil {
		delete(l.failures, k)
		return
	}
	now := time.Now()
	l.expire(now)
	f, known := l.failures[k]
	if !known && len(l.failures) >= maxFailures {
		return
	}
	if !known {
		f.First = now
	}
	if l.failures == nil {
		l.failures = make(map[key]Failure)
	}
	cause := err.Error()
	l.failures[k] = Failure{Task: t, Cause: strings.ToValidUTF8(cause[:min(len(cause), maxCauseBytes)], "?"), First: f.First, Last: now}
}

// Track is Report that returns err, for use around a call.
func (l *Tasks) Track(t Task, err error) error {
	l.Report(t, err)
	return err
}

// Accepting returns the task of a port that accepts connections. Report only its failures: under
// a lack of descriptors they alternate with successes.
func Accepting(port string) Task {
	return Task{
		Name: "accept", Subject: port, Problem: "cannot accept connections", Grace: 5 * time.Second, Expiry: 30 * time.Second,
		Cure: "raise its limit of file descriptors (ulimit -n, LimitNOFILE= in systemd), or move clients to other nodes",
	}
}

func (l *Tasks) expire(now time.Time) {
	maps.DeleteFunc(l.failures, func(_ key, f Failure) bool { return f.Expiry > 0 && now.Sub(f.Last) >= f.Expiry })
}

// List returns the tasks that have failed for their grace period, sorted by name and subject.
func (l *Tasks) List() []Failure { return l.list(false) }

// ListMinor is List for the minor tasks, which List leaves out.
func (l *Tasks) ListMinor() []Failure { return l.list(true) }

func (l *Tasks) list(minor bool) (list []Failure) {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expire(time.Now())
	for _, f := range l.failures {
		if f.Minor == minor && f.Last.Sub(f.First) >= f.Grace {
			list = append(list, f)
		}
	}
	slices.SortFunc(list, func(a, b Failure) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Subject, b.Subject)) })
	return list
}
