package incident_test

import (
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/job"
	"github.com/rollcall/rollcall/internal/tools/incidenttest"
	"github.com/rollcall/rollcall/registry"
)

// calendar is a world with the job backup, whose lease the replica itself expires. It needs a synctest bubble.
type calendar struct{ *incidenttest.Inbox }

func newCalendar(t *testing.T) calendar {
	c := calendar{incidenttest.NewInbox(incidenttest.NewWorld(t, registry.Retention{}))}
	c.elect(0)
	c.step(minute, minute)
	return c
}

// elect replaces the leader after a time without one, in which cluster time stands still.
func (c calendar) elect(outageMS int64) {
	c.Replica.Expiry().Depose()
	c.Term, c.Wall, c.Sender = c.Term+1, c.Wall+outageMS, nil
	c.Replica.Expiry().Lead(c.Term)
	c.MustApply(&registry.Serve{Term: c.Term, ClusterID: "c"})
	c.FailOver()
	c.Deliver(c.Snapshot())
}

// step advances the cluster by ms, of which the expiry loop runs only for ticked.
func (c calendar) step(ms, ticked int64) {
	c.Pass(ms - ticked)
	for range ticked / 100 {
		c.Uptime += 100 * time.Millisecond
		c.Replica.Expiry().Tick(c.Uptime)
	}
	c.CommitAfter(ticked)
	if expire, _ := c.Replica.Decide(c.Uptime, 100, c.Replica.Expiry().ListOverdue(c.Uptime, 100)); expire != nil {
		c.MustApply(expire)
	}
	c.Deliver(c.Snapshot())
}

// until advances to a time, the first and the last seconds one by one, and returns the new messages.
func (c calendar) until(at int64) string {
	for began := c.Wall; c.Wall < at; {
		if far := min(at-c.Wall-10*second, 30*minute); far > 0 && c.Wall-began >= 10*second {
			c.step(far, min(far, 10*second))
		} else {
			c.step(min(second, at-c.Wall), min(second, at-c.Wall))
		}
	}
	texts := strings.Join(c.Texts, "\n")
	c.Texts = nil
	return texts
}

func (c calendar) load() *job.Job { return job.Load(c.View, ns, "backup") }

func (c calendar) change(change func(*job.Job)) {
	j := c.load()
	change(j)
	if command := j.Command(wire.MaxPingTTL); command != nil {
		c.MustApply(command)
	}
}

func (c calendar) report(r job.Report) (err error) {
	r.Ping.NS, r.Ping.ID, r.Ping.DefaultTTL = ns, "backup", 25*60*minute
	c.change(func(j *job.Job) { err = j.Report(r, wire.MaxPingTTL) })
	return err
}

// The job's clock is up to a minute wrong, a third of its runs go wrong, and leaders change at any time, also
// just before a deadline. A yearly job beside it misses its second run.
func TestYearOfAWeekdayJob(t *testing.T) {
	const (
		grace, longest = 15 * minute, 120 * minute
		// What the guarantees allow for a failover beyond the time without a leader, and the grouping of messages.
		failoverGrace, delivery = minute, 5 * second
	)
	berlin, _ := time.LoadLocation("Europe/Berlin")
	synctest.Test(t, func(t *testing.T) {
		c, random := newCalendar(t), rand.New(rand.NewPCG(1, 42))
		c.Expect(wire.Expectation{Subject: wire.Subject{Kind: wire.SubjectJob, Name: "backup"}, Schedule: "30 2 * * 1-5", TZ: "Europe/Berlin", GraceMS: grace, MaxDurationMS: longest})
		audit := job.Load(c.View, ns, "audit")
		if err := audit.Report(job.Report{Ping: registry.Ping{NS: ns, ID: "audit"}, Timing: job.TimingChange{Schedule: new("0 6 13 11 *"), TZ: new("Europe/Berlin")}}, 0); err != nil {
			t.Fatal(err)
		}
		c.MustApply(audit.Command(wire.MaxPingTTL))
		var lost int64 // time without a leader since the deadline was set
		seen, down := map[string]int{}, false
		quietUntil := func(at int64) {
			if texts := c.until(at); texts != "" {
				t.Fatalf("false alarm before %v: %s", time.UnixMilli(at).In(berlin), texts)
			}
		}
		mayFailOver := func(at int64) bool {
			if random.IntN(2) == 0 {
				return false
			}
			quietUntil(at)
			outage := random.Int64N(20) * second
			c.elect(outage)
			lost += outage
			seen["failovers"]++
			return true
		}
		hears := func(by int64, want string) {
			if texts := c.until(by + delivery); strings.Count(texts, "backup") != 1 || !strings.Contains(texts, want) {
				t.Fatalf("by %v, want one message with %q, got %q", time.UnixMilli(by).In(berlin), want, texts)
			}
		}
		overdue := func(deadline int64, want string) {
			allowed := int64(0)
			if mayFailOver(deadline - 25*second) {
				allowed = failoverGrace
			}
			quietUntil(deadline)
			for c.Wall < deadline+lost+allowed {
				c.step(second, second)
			}
			hears(c.Wall, want)
			lost, down = 0, true
		}
		send := func(r job.Report) {
			if err := c.report(r); err != nil {
				t.Fatal(err)
			}
			lost = 0
		}
		for day := range 366 {
			due := time.Date(2026, time.November, 19+day, 2, 30, 0, 0, berlin)
			mayFailOver(due.UnixMilli() - 4*60*minute - random.Int64N(600)*minute)
			if due.Month() == time.November && due.Day() == 13 {
				quietUntil(due.UnixMilli() + 270*minute)
				if texts := c.until(c.Wall + 2*minute); !strings.Contains(texts, "audit is late: it missed the run that was due at 2027-11-13 06:00:00 +0100 CET") {
					t.Fatalf("the yearly job: %q", texts)
				}
				audit = job.Load(c.View, ns, "audit")
				audit.Retire()
				c.MustApply(audit.Command(0))
				c.until(c.Wall + minute)
				seen["yearly"]++
			}
			if due.Weekday() == time.Saturday || due.Weekday() == time.Sunday {
				continue
			}
			fate := map[int]string{0: wire.RunMissed, 1: wire.RunFailed, 2: wire.RunHung, 3: "killed", 4: "killed and retried", 5: "failed and retried"}[min(day, 1)*random.IntN(18)]
			if seen[fate]++; fate == wire.RunMissed {
				overdue(due.UnixMilli()+grace, "missed the run that was due at "+due.Format(time.DateTime+" -0700 MST"))
				continue
			}
			quietUntil(due.UnixMilli() + (random.Int64N(121)-60)*second)
			id := strconv.Itoa(day)
			switch attempt := id + "-first"; {
			case fate == "killed":
				for range 1 + random.IntN(30) {
					quietUntil(c.Wall + 10*second)
					send(job.Report{RunReport: wire.RunReport{ID: id, Start: true, Heartbeat: true}})
				}
				killed := c.Wall
				for c.Wall < killed+30*second {
					quietUntil(c.Wall + 10*second)
				}
				hears(killed+50*second, "has sent no heartbeat")
				down = true
				continue
			case fate == "killed and retried":
				send(job.Report{RunReport: wire.RunReport{ID: attempt, Start: true}})
				quietUntil(c.Wall + random.Int64N(60)*minute)
				send(job.Report{RunReport: wire.RunReport{ID: id, Start: true}})
			case fate == "failed and retried":
				send(job.Report{RunReport: wire.RunReport{ID: attempt}, Ping: registry.Ping{Failed: true}, AwaitRetry: true})
				mayFailOver(c.Wall + minute)
				quietUntil(c.Wall + random.Int64N(12)*minute)
			case fate == wire.RunHung || random.IntN(4) > 0: // or else it is short, and its start is lost
				send(job.Report{RunReport: wire.RunReport{ID: id, Start: true}})
				if fate == wire.RunHung {
					overdue(c.Wall+longest, "has not finished after 2h")
					continue
				}
				quietUntil(c.Wall + random.Int64N(longest/second)*second)
			}
			send(job.Report{RunReport: wire.RunReport{ID: id, Output: "day " + id}, Ping: registry.Ping{Failed: fate == wire.RunFailed}})
			if fate == wire.RunFailed {
				hears(c.Wall, "\n> day "+id)
			} else if down {
				hears(c.Wall+second, "backup is ok again")
			}
			down = fate == wire.RunFailed
		}
		if t.Log(seen); len(seen) != 9 {
			t.Error("the year lacks a kind of run")
		}
	})
}
