package alert

import (
	"fmt"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/registry/lease"
)

const soon = 10 * time.Second // long enough for a message

func TestDeathsAndReturnsAreGrouped(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		ids := numbered("web-%03d", 120)
		w.register(ids...)
		w.start()
		time.Sleep(time.Minute)
		for _, id := range ids { // their last heartbeats were spread over 10 s
			w.end(expiry, id)
			time.Sleep(10 * time.Second / 120)
		}
		w.checkContains(w.expect(soon, "web is down"), "web-009 and 110 more",
			"For example, web-000 (web) expired at 2000-01-01 00:01:01 UTC, after 10s without a heartbeat")
		w.register(ids...)
		w.expect(time.Minute, "web is up again")
	})
}

func TestEndlessDeathsDelayNoMessageAndDoNotFlood(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		ids := numbered("web-%d", 600)
		w.register(ids...)
		w.start()
		total := 0
		for i, id := range ids {
			w.end(crash, id)
			if total += len(w.take(2 * time.Second)); i == 8 && total != 1 {
				t.Errorf("%d messages after 18 s, want 1", total)
			}
		}
		if total < 20 || total > 20+20 {
			t.Errorf("%d messages in 20 minutes", total)
		}
	})
}

func TestEachKindOfEndHasItsWords(t *testing.T) {
	inWorld(t, Ntfy, func(w *world) {
		w.register("a-1", "b-1", "c-1", "d-1")
		w.put(wire.Lease{ID: "backup", Pinged: true})
		w.put(wire.Lease{ID: "tab", Owner: "ann"})
		w.start()
		w.end(leave, "d-1")
		w.end(expiry, "tab")
		w.expect(soon)
		w.end(crash, "a-1")
		w.end(wire.Certificate{Cause: "evicted", Address: "::1", Port: 80}, "b-1")
		w.end(wire.Certificate{Cause: "expired", WithParent: true, Parent: &wire.Parent{ID: "host"}}, "c-1")
		w.end(expiry, "backup")
		w.checkContains(w.expect(soon, "a, b and c are down; job backup is late [high]"), "a-1 (a) failed at 2000-01-01 00:00:11 UTC: exit code 7",
			"b-1 (b, [::1]:80) was evicted", "c-1 (c) died with its parent host", "10s without a ping")
		w.register("a-1")
		w.expect(soon, "a is up again [default]")
	})
}

func TestRulesSelectDeaths(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.Rules.On, w.Rules.Owned = []string{"expired"}, true
		w.put(wire.Lease{ID: "tab", Owner: "ann"})
		w.put(critical("web-1", ""))
		w.start()
		w.end(crash, "web-1")
		w.end(expiry, "tab")
		w.expect(soon, "device tab is offline")
	})
}

func TestAQuickRestartIsReported(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.register("web-1")
		w.start()
		w.end(crash, "web-1")
		w.register("web-1")
		w.checkContains(w.expect(time.Minute, "web had a failure and is up again"), "exit code 7")
	})
}

func TestAServiceRecoversWithAsManyInstancesAsItHad(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.register("web-a", "web-b", "web-c")
		w.start()
		w.end(crash, "web-a")
		w.expect(soon, "web is degraded")
		w.end(leave, "web-b")
		w.register("web-d", "db-1")
		w.put(critical("web-e", "starting"))
		w.expect(20 * time.Second)
		w.end(leave, "web-e")
		w.expect(5 * time.Minute)
		w.register("web-f")
		w.expect(w.Rules.Grace - time.Second)
		w.expect(soon, "web is up again")

		w.register("web-g") // the scheduler is faster than the TTL
		time.Sleep(5 * time.Second)
		w.end(expiry, "web-c")
		w.expect(time.Minute, "web is recovering from a failure", "web is up again")
	})
}

func TestAPodThatSoonCrashesIsNoReplacement(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.start()
		for _, id := range numbered("web-%d", 5) {
			w.register(id)
			time.Sleep(15 * time.Second)
			w.end(expiry, id)
			time.Sleep(time.Minute)
		}
		w.expect(0, "web is down", "web is down", "web is down", "web is down", "web is down")
		w.register("web-5")
		w.expect(incident.FlapHold+soon, "web is up again")
	})
}

func TestDrainingACriticalInstanceIsNoRecovery(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.register("web-1")
		w.start()
		w.put(critical("web-1", "disk full"))
		w.expect(soon, "web is down")
		w.put(wire.Lease{ID: "web-1", Service: "web", State: "draining"})
		w.expect(time.Hour)
		w.register("web-1")
		w.checkContains(w.expect(soon, "web is up again"), "passes its check again")
	})
}

func TestRestartsWithinTheTTLAreACrashLoop(t *testing.T) {
	for on, want := range map[string][]string{"died": {"web keeps restarting", "web is up again"}, "expired": nil} {
		inWorld(t, Slack, func(w *world) {
			w.Rules.On = []string{on}
			w.register("web-1")
			w.start()
			for range 8 {
				w.takeOver("web-1")
				time.Sleep(5 * time.Second)
			}
			w.expect(incident.FlapHold+soon, want...)
		})
	}
}

func TestAStandbyEndsTheAlertOfALock(t *testing.T) {
	inWorld(t, Alertmanager, func(w *world) {
		w.put(wire.Lease{ID: "job:a-abcdefg234"})
		w.put(wire.Lease{ID: "job:b-abcdefg234"})
		w.start()
		w.end(crash, "job:a-abcdefg234")
		w.expectFiring(soon, "RollcallInstanceDied job:a-abcdefg234 default critical")
		w.expectFiring(time.Minute)
	})
}

func TestACriticalCheckStaysWhenItsMachineDies(t *testing.T) {
	inWorld(t, Alertmanager, func(w *world) {
		w.startMachine("n1", "web")
		w.start()
		w.put(critical("web@n1", "disk full"))
		w.take(time.Minute)
		w.killMachine("n1", "web")
		w.expectFiring(soon*30, "RollcallCheckCritical web@n1 default web critical", "RollcallInstanceDied agent:n1 default rollcall-agent critical")
	})
}

func TestVisitorsStandInOnlyForTheirOwner(t *testing.T) {
	tab := func(owner, name string) wire.Lease {
		return wire.Lease{ID: wire.TicketPrefix(owner) + name, Service: "pay", Owner: owner}
	}
	for _, owned := range []bool{false, true} {
		inWorld(t, Slack, func(w *world) {
			w.Rules.Owned, w.Rules.Minimums = owned, map[string]int{"pay": 2}
			w.register("pay-1")
			w.put(wire.Lease{ID: "phone", Service: "pay", Owner: "bob"}) // it counts
			w.put(tab("eve", "1"))
			w.start()
			w.expect(time.Minute)
			w.end(crash, "pay-1")
			w.put(tab("ann", "1"))
			w.expect(10*time.Minute, "pay is degraded")
			if w.end(expiry, tab("eve", "1").ID); !owned {
				w.end(expiry, "phone")
				w.expect(time.Minute, "pay is down")
				return
			}
			w.put(tab("ann", "2"))
			w.expect(time.Minute, "instance "+tab("eve", "1").ID+" is dead")
			w.put(tab("eve", "2"))
			w.checkContains(w.expect(time.Minute, "pay is up again"), "pay/eve")
		})
	}
}

func TestADeadJobIsNotForgottenByDefault(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.put(wire.Lease{ID: "backup", Pinged: true})
		w.start()
		w.end(crash, "backup")
		w.expect(soon, "job backup has failed")
		w.kill()
		time.Sleep(72 * time.Hour)
		w.start()
		w.expect(time.Minute)
	})
}

func TestWhatIsStillWrongIsNotForgotten(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.Rules.ForgetAfter, w.Rules.Minimums = time.Minute, map[string]int{"pay": 1}
		w.put(critical("web-1", "disk full"))
		w.start()
		w.expect(5*time.Minute, "pay and web are down")
		w.end(leave, "web-1")
		w.expect(soon, "instance web-1 is no longer tracked")
	})
}

func TestOnlyItsOwnPingBringsAJobBack(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.Rules.ForgetAfter = time.Minute
		w.put(wire.Lease{ID: "backup", Service: "cron", Pinged: true, TTLMS: 600_000})
		w.register("web-1")
		w.start()
		w.end(crash, "backup", "web-1")
		w.put(wire.Lease{ID: "report", Service: "cron", Pinged: true})
		w.register("cron-1")
		w.expect(10*time.Minute, "web is down; job backup has failed", "instance web-1 is no longer tracked")
		w.put(wire.Lease{ID: "backup", Service: "cron", Pinged: true})
		w.expect(soon, "job backup is ok again")
	})
}

func TestCrashLoopsDoNotFlood(t *testing.T) {
	for name, lease := range map[string]func(int) wire.Lease{
		"one id":     func(int) wire.Lease { return wire.Lease{ID: "job"} },
		"new pods":   func(i int) wire.Lease { return wire.Lease{ID: fmt.Sprint("pod-", i), Service: "web"} },
		"contenders": func(i int) wire.Lease { return wire.Lease{ID: fmt.Sprintf("job:host%d-abcdefg234", i)} },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, Slack, func(w *world) {
				w.Rules.Grace = soon
				w.start()
				for i := range 30 {
					w.put(lease(i))
					time.Sleep(30 * time.Second)
					w.end(crash, lease(i).ID)
					time.Sleep(soon - time.Second)
				}
				w.put(lease(30))
				messages := w.take(incident.FlapHold - time.Second)
				if len(messages) != 5 {
					w.Fatalf("want died, back, died, back, died; got %q", messages)
				}
				w.checkContains(messages[4], "it is flapping")
				w.checkContains(fmt.Sprint(w.take(soon)), "after 1")
			})
		})
	}
}

func TestAJobThatFailsEachMinuteIsOneAlert(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.start()
		job := wire.Lease{ID: "backup", Pinged: true}
		for range 30 {
			w.put(job)
			w.end(crash, job.ID)
			time.Sleep(time.Minute)
		}
		w.put(job)
		w.expect(soon, "job backup has failed", "job backup is ok again")
	})
}

func TestCriticalChecks(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.put(critical("web-1", "disk full"))
		w.start()
		w.checkContains(w.expect(soon, "web is down"), "web-1 (web) is unhealthy: disk full")
		w.put(critical("web-1", "disk still full"))
		w.put(critical("web-2", "starting"))
		w.put(wire.Lease{ID: "web-3", State: "draining"})
		w.expect(2 * soon)
		w.register("web-1", "web-2")
		w.expect(time.Minute, "web is up again")
		w.put(critical("web-2", ""))
		w.put(critical("web-4", "never passes"))
		w.expect(time.Minute, "web is degraded", "web is degraded")
		w.end(leave, "web-4")
		w.expect(time.Minute) // web-2 is still critical
		w.end(expiry, "web-2")
		w.expect(soon, "web is degraded")
	})
}

func TestAFailedCheckOfAMachine(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		machine := wire.Lease{ID: "agent:db1", Service: "rollcall-agent"}
		failing := machine
		failing.Meta = map[string]string{"checks.failed": "disk: 98% full"}
		w.put(machine)
		w.put(wire.Lease{ID: "web-1", Service: "web", Meta: failing.Meta})
		w.start()
		w.expect(time.Minute)
		w.put(failing)
		w.checkContains(w.expect(soon, "machine db1 is unhealthy"), "is unhealthy: disk: 98% full")
		failing.State = "draining"
		w.put(failing)
		w.expect(time.Minute)
		w.put(machine)
		w.expect(soon, "machine db1 is up again")
	})
}

func TestMinimumOfInstances(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.Rules.Minimums = map[string]int{"web": 2, "pay": 1}
		w.register("web-1")
		w.start()
		w.checkContains(w.expect(soon, "pay is down; web is degraded"), "service pay is down: 0 of 1 instance healthy")
		w.register("web-2", "pay-1")
		w.expect(soon, "pay and web are up again")
		for i := 1; i < 6; i++ { // a rolling deploy
			w.end(leave, fmt.Sprint("web-", i))
			time.Sleep(20 * time.Second)
			w.register(fmt.Sprint("web-", i+2))
			time.Sleep(time.Second)
		}
		w.expect(time.Minute)
		w.put(wire.Lease{ID: "web-7", Service: "web", State: "held"})
		w.expect(time.Minute, "web is degraded")

		w.kill()
		w.Rules.Minimums = map[string]int{"pay": 1}
		w.start()
		w.expect(time.Minute, "web is no longer expected")
	})
}

func TestAGapIsReportedAndAlertsAreCorrected(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.Rules.Minimums = map[string]int{"pay": 1}
		w.register("db-1", "pay-1")
		w.put(critical("web-1", ""))
		w.start()
		w.end(crash, "db-1")
		w.expect(soon, "db and web are down")
		w.kill()
		w.register("db-1")
		w.end(expiry, "pay-1", "web-1")
		w.compacted = uint64(len(w.events))
		w.start()
		w.expect(time.Minute, "events were missed; db is up again", "pay is down")
	})
}

func TestADeathBeyondTheLimitIsStillHeard(t *testing.T) {
	inWorld(t, Ntfy, func(w *world) {
		w.Rules.ForgetAfter = 15 * time.Second
		ids := numbered("web-%d", maxAlerts+1)
		w.register("db-1")
		w.start()
		w.end(crash, ids...)
		w.expect(5*time.Second, "namespace default is full of incidents; instances web-0, web-1, web-10 and 9997 more are dead [high]")
		w.end(crash, "db-1")
		w.checkContains(w.expect(5*time.Second, "namespace default is full of incidents [high]"), "2 more", "db-1 (db) failed")
		w.expect(20*time.Second, "instances web-0, web-1, web-10 and 9997 more are no longer tracked [default]", "the rest is no longer tracked [default]")
	})
}

func TestADeathAndACheckOfOneInstanceEndTogether(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.register("web-1")
		w.start()
		w.end(crash, "web-1")
		w.put(critical("web-1", "starting"))
		w.expect(time.Minute, "web is down", "web is down")
		w.register("web-1")
		w.expect(soon, "web is up again")
	})
}

func TestFallingToNoInstanceIsNewsOnce(t *testing.T) {
	drain := func(w *world) { w.put(wire.Lease{ID: "web-1", Service: "web", State: "draining"}) }
	inWorld(t, Slack, func(w *world) {
		w.Rules.Minimums = map[string]int{"web": 3}
		w.register("web-1")
		w.start()
		w.expect(soon, "web is degraded")
		drain(w)
		w.expect(w.Rules.Grace - time.Second)
		w.expect(soon, "web is down")
		w.kill()
		w.start()
		w.end(leave, "web-1")
		w.expect(time.Hour)
		w.register("web-2")
		w.expect(soon) // it is still below its minimum
		w.end(leave, "web-2")
		w.expect(time.Minute, "web is down")
		w.kill()
		w.Rules.Minimums = nil
		w.start()
		w.expect(time.Minute, "web is no longer expected")
	})
	inWorld(t, Alertmanager, func(w *world) {
		w.Rules.Minimums = map[string]int{"web": 3}
		w.register("web-1")
		w.start()
		drain(w)
		w.expectFiring(time.Minute, "RollcallNoInstances default web critical", "RollcallTooFewInstances default web critical")
	})
}

func TestADeadJobThatLeavesIsRetired(t *testing.T) {
	job := wire.Lease{ID: "backup", Pinged: true}
	inWorld(t, Slack, func(w *world) {
		w.start()
		for range 3 {
			w.put(job)
			w.end(crash, job.ID)
			w.expect(soon, "job backup has failed")
			w.put(job)
			w.end(leave, job.ID)
			w.expect(soon, "job backup was retired")
		}
	})
}

// BenchmarkMassDeath lets the 100,000 instances of a service die within 10 s, and as many others join.
func BenchmarkMassDeath(b *testing.B) {
	const n = 100_000
	ids := numbered("web-%d", 2*n)
	for b.Loop() {
		l, began := &listing{leases: map[string]listed{}}, clusterTime()-wire.Time(time.Minute.Milliseconds())
		for _, id := range ids[:n] {
			l.leases[id] = listed{Lease: incident.Lease{State: incident.Healthy, Kind: lease.Instance, Service: "web"}}
		}
		v := newEvaluation(&Rules{On: []string{"died"}, Grace: time.Hour}, wire.DefaultNS, nil, new(Memory), nil)
		v.start(l)
		for i, id := range ids {
			e := wire.Event{ID: id, At: began + wire.Time(i/10), Lease: &wire.Lease{ID: id, Service: "web", State: stateAlive}}
			if i < n {
				e.Lease, e.Certificate = nil, &wire.Certificate{ID: id, Service: "web", Cause: "evicted"}
			}
			if v.apply(&e); i%2500 == 0 {
				v.takeStep()
			}
		}
	}
}

func TestAReturnThatIsOverIsNoNews(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.register("web-1")
		w.start()
		w.end(crash, "web-1")
		w.expect(soon, "web is down")
		w.register("web-1")
		time.Sleep(2 * time.Second)
		w.end(crash, "web-1")
		w.expect(time.Minute, "web is down")
	})
}

func TestAlertNamesARoomWithASlash(t *testing.T) {
	inWorld(t, Alertmanager, func(w *world) {
		w.Rules.Owned = true
		w.put(wire.Lease{ID: "a", Service: "org/42", Owner: "ann"})
		w.put(wire.Lease{ID: "b", Service: "org/42", Owner: "bob"})
		w.start()
		w.end(crash, "a")
		w.expectFiring(soon*30, "RollcallInstanceDied a default org/42 critical")
	})
}
