package state

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/notify"
)

func TestNodeIsAlwaysThere(t *testing.T) {
	inBubble(t, "", func(b *bench) {
		b.must(b.register("", ttlCheck("disk", time.Minute)))
		b.update(b.key(""), func(e *catalog.Edit) { e.Record = nil })
		b.update("", func(*catalog.Edit) {})
		s := b.Published()
		r := s.Records[b.key("")]
		if s.Version == 0 || len(s.Records) != 1 || !r.ByAgent || r.OnNode != "n1" || len(r.Checks) > 0 || len(r.Node.ID) != 36 || r.Node.TaggedAddresses["wan_ipv4"] != "192.0.2.1" {
			t.Errorf("got %s", encode(s.Records))
		}
	})
}

func TestPublishedHasNothingPrivate(t *testing.T) {
	inBubble(t, "", func(b *bench) {
		h, c := httpCheck("h", "80"), ttlCheck("t", time.Second)
		h.Interval, h.Timeout, h.DeregisterAfter = time.Millisecond, time.Second, time.Hour
		b.must(b.register("a", h, c))
		b.update(b.key("a"), func(e *catalog.Edit) { e.Record.FromFile = true })
		h.Probe.HTTP = "changed by the caller"
		b.setTarget("80", "refuse")
		sleep(10 * time.Minute)
		want := &catalog.Record{OnNode: "n1", ByAgent: true, Service: &catalog.Service{ID: "a", Service: "web"}, Checks: []catalog.Check{
			{ID: "h", Name: "h", Status: "critical", Type: "http", Output: `Get "http://192.0.2.1:80": refused`, DeregisterAfter: time.Hour, Interval: time.Second, Timeout: time.Second},
			{ID: "t", Name: "t", Status: "critical", Type: "ttl", Output: "TTL expired"},
		}}
		if got := b.Published().Records[b.key("a")]; !reflect.DeepEqual(got, want) || !b.Snapshot().Records[b.key("a")].FromFile {
			t.Errorf("got %s", encode(got))
		}
	})
}

func TestOutputAloneIsDeferred(t *testing.T) {
	inBubble(t, "", func(b *bench) {
		b.must(b.register("a", ttlCheck("a1", time.Hour), ttlCheck("a2", time.Hour)))
		b.report("a1", "passing", "first")
		local := b.Snapshot()
		if b.report("a1", "passing", "first"); notify.Closed(local.Changed) {
			t.Error("a pass that changes nothing made a snapshot")
		}
		before := b.Published()
		for i := range 149 {
			b.report("a1", "passing", strconv.Itoa(i))
			sleep(time.Second)
		}
		if notify.Closed(before.Changed) || !notify.Closed(local.Changed) || local.Records[b.key("a")].Checks[0].Output != "first" {
			t.Error("want a new local snapshot only, and the old one as it was")
		}
		sleep(301 * time.Second)
		after := b.Published()
		if b.public("a1").Output != "148" || after.Version != before.Version+1 || after.Records[b.key("")] != before.Records[b.key("")] {
			t.Errorf("version %d after %d: %s", after.Version, before.Version, encode(after.Records))
		}
		b.report("a1", "passing", "newest")
		if b.report("a2", "warning", ""); b.public("a1").Output != "newest" {
			t.Error("a change of status left an output behind")
		}
		b.report("a1", "passing", "newer still")
		if b.update(b.key("a"), func(e *catalog.Edit) { e.Record.Service.Port = 1 }); b.public("a1").Output != "newer still" {
			t.Error("a change of the service left an output behind")
		}
	})
}

func TestTTL(t *testing.T) {
	inBubble(t, "", func(b *bench) {
		b.must(b.register("a", ttlCheck("c", 10*time.Second)))
		b.expect("c", "critical")
		for range 3 {
			b.report("c", "passing", "fine")
			sleep(9 * time.Second)
			b.expect("c", "passing")
		}
		b.maintain("a") // no pass
		sleep(time.Second)
		if c := b.public("c"); c.Status != "critical" || c.Output != "TTL expired (last output before timeout follows): fine" {
			t.Errorf("got %+v", c)
		}
		b.report("c", "warning", "")
		b.must(b.register("a", ttlCheck("c", time.Second)))
		b.expect("c", "warning")
		sleep(time.Second)
		b.expect("c", "critical")
	})
}

func TestStalledAgentWaitsForPasses(t *testing.T) {
	inBubble(t, "", func(b *bench) {
		for _, id := range []string{"alive", "dead"} {
			b.must(b.register(id, ttlCheck(id, 10*time.Second)))
			b.report(id, "passing", "")
		}
		sleep(time.Second)
		b.mu.Lock()
		for _, m := range b.monitors {
			m.expiry.timer.Reset(time.Minute) // timers fire late in a process that was stopped
		}
		b.mu.Unlock()
		sleep(time.Minute + time.Second)
		b.expect("alive", "passing")
		b.report("alive", "passing", "")
		sleep(time.Second)
		b.expect("alive", "passing", "dead", "critical")
	})
}

func TestProbeThatSpansAStallIsRepeated(t *testing.T) {
	inBubble(t, "", func(b *bench) {
		b.must(b.register("a", catalog.Check{ID: "c", Interval: 10 * time.Second, Probe: &catalog.Probe{TCP: "192.0.2.1:80"}}))
		sleep(time.Second)
		before := b.Snapshot()
		b.setTarget("80", "stall")
		sleep(2 * time.Minute)
		if b.expect("c", "passing"); notify.Closed(before.Changed) || b.public("c").Type != "tcp" {
			t.Errorf("the check has changed: %+v", b.public("c"))
		}
	})
}

func TestProbesFollowTheTarget(t *testing.T) {
	inBubble(t, "", func(b *bench) {
		c := httpCheck("c", "80")
		c.Probe.FailuresBeforeCritical = 3
		b.setTarget("80", "503")
		b.must(b.register("a", c))
		sleep(firstProbeWithin)
		if got := b.public("c").Output; !strings.Contains(got, "503") {
			t.Errorf("the first output is %q", got)
		}
		b.setTarget("80", "200")
		sleep(11 * time.Second)
		b.expect("c", "passing")
		b.setTarget("80", "503")
		for range 20 { // registering again neither delays the probe nor resets its count
			before := b.Snapshot()
			if b.must(b.register("a", c)); notify.Closed(before.Changed) {
				t.Fatal("the same registration made a snapshot")
			}
			sleep(time.Second)
		}
		b.expect("c", "passing")
		sleep(10 * time.Second)
		b.expect("c", "critical")
		if got, want := b.Stats(), (Stats{Services: 1, Critical: 1, Probes: uint64(len(b.dialsOf("80")))}); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
		b.update(b.key("a"), func(e *catalog.Edit) { e.Record = nil })
		count := len(b.dialsOf("80"))
		if sleep(time.Minute); len(b.dialsOf("80")) != count {
			t.Error("a removed check is still probed")
		}
	})
}

func TestAFailedProbeNeverImprovesACheck(t *testing.T) {
	inBubble(t, "", func(b *bench) {
		c := httpCheck("c", "80")
		c.Probe.SuccessBeforePassing, c.Probe.FailuresBeforeWarning, c.Probe.FailuresBeforeCritical = 5, 1, 9
		b.setTarget("80", "503")
		b.must(b.register("a", c))

		for _, status := range []string{"503", "200", "503"} {
			b.setTarget("80", status)
			sleep(2 * c.Interval)
			b.expect("c", "critical")
		}
	})
}

func TestResultOfReplacedProbeIsDropped(t *testing.T) {
	inBubble(t, "", func(b *bench) {
		c := httpCheck("c", "80")
		c.Status = "passing"
		b.setTarget("80", "hang")
		b.must(b.register("a", c))
		sleep(5 * time.Second)
		b.must(b.register("a", httpCheck("c", "81")))
		for range 20 {
			sleep(0)
			b.expect("c", "passing")
			sleep(time.Second)
		}
	})
}

func TestHangingTargetsDelayNoOtherCheck(t *testing.T) {
	inBubble(t, "", func(b *bench) {
		b.setTarget("81", "hang")
		for i := range 200 {
			c := httpCheck(strconv.Itoa(i), "81")
			c.Timeout = time.Hour
			b.must(b.register(c.ID, c))
		}
		b.must(b.register("a", httpCheck("c", "80")))
		sleep(time.Second + probeGap)
		b.expect("c", "passing")
		sleep(time.Minute)
		dials := b.dialsOf("81")
		if len(dials) != 200 || len(b.dialsOf("80")) < 7 {
			t.Errorf("%d probes of hanging targets, and %d of the other", len(dials), len(b.dialsOf("80")))
		}
		for i := probeBurst; i < len(dials); i++ {
			if gap := dials[i].Sub(dials[i-probeBurst]); gap < probeGap {
				t.Fatalf("%d probes began within %v", probeBurst+1, gap)
			}
		}
	})
}

func TestProbesSpreadOverSharedTicks(t *testing.T) {
	inBubble(t, "", func(b *bench) {
		for i := range 100 {
			b.must(b.register(strconv.Itoa(i), httpCheck(strconv.Itoa(i), "80")))
		}
		sleep(20*time.Second + time.Second/2)
		before := len(b.dialsOf("80"))
		sleep(10 * time.Second)
		dials, ticks := b.dialsOf("80")[before:], map[int64]bool{}
		for _, at := range dials {
			if ticks[at.Unix()] = true; at.Sub(at.Truncate(time.Second)) > 100*probeGap {
				t.Fatalf("a probe began at %v", at)
			}
		}
		if len(dials) != 100 || len(ticks) < 7 {
			t.Errorf("%d probes in %d different seconds", len(dials), len(ticks))
		}
	})
}

func TestCriticalServiceIsDeregistered(t *testing.T) {
	inBubble(t, t.TempDir(), func(b *bench) {
		c, onNode := ttlCheck("c", 10*time.Second), ttlCheck("node", time.Second)
		c.DeregisterAfter, onNode.DeregisterAfter = time.Minute, time.Minute
		b.must(errors.Join(b.register("a", c), b.register("", onNode)))
		sleep(59 * time.Second)
		b.report("c", "warning", "")
		sleep(30 * time.Second) // critical for 20 s
		b.report("c", "critical", "still")
		c.DeregisterAfter = 2 * time.Minute
		b.must(b.register("a", c))
		sleep(99 * time.Second)
		b.expect("c", "critical")
		sleep(time.Second)
		b.expect("c", "", "node", "critical")
		b.kill()
		if b.open(); b.Stats().Services != 0 {
			t.Error("the service came back")
		}
	})
}

func TestCheckMovesToItsNewRecord(t *testing.T) {
	inBubble(t, t.TempDir(), func(b *bench) {
		b.must(errors.Join(b.register("a", httpCheck("c", "80"), ttlCheck("other", time.Hour)), b.register("b", ttlCheck("c", time.Hour))))
		for range 2 {
			sleep(time.Minute)
			if checks := b.Published().Records[b.key("a")].Checks; len(checks) != 1 || b.FindCheckKey("c") != b.key("b") || len(b.dialsOf("80")) > 0 {
				t.Fatalf("got %s", encode(b.Published().Records))
			}
			b.kill()
			b.open()
		}
	})
}

func TestInvalidEditsChangeNothing(t *testing.T) {
	inBubble(t, "", func(b *bench) {
		b.must(b.register("a", httpCheck("c", "80")))
		before := b.Snapshot()
		for want, change := range map[string]func(*catalog.Record){
			"link-local":       func(r *catalog.Record) { r.Checks[0].Probe.HTTP = "http://169.254.0.1" },
			"need an Interval": func(r *catalog.Record) { r.Checks[0].Interval = 0 },
			"either a TTL":     func(r *catalog.Record) { r.Checks[0].TTL = time.Second },
			"want passing":     func(r *catalog.Record) { r.Checks[0].Status = "fine" },
			"two checks":       func(r *catalog.Record) { r.Checks = slices.Repeat(r.Checks, 2) },
			"neither the node": func(r *catalog.Record) { r.Service.ID = "b" },
			"shorten it":       func(r *catalog.Record) { r.Checks[0].Probe.Body = strings.Repeat("x", MaxRecordBytes) },
		} {
			err := b.Put(t.Context(), b.key("a"), func(e *catalog.Edit) error { change(e.Record); return nil })
			if !errors.Is(err, catalog.ErrInvalid) || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		}
		err := b.Update(t.Context(), b.key("a"), func(e *catalog.Edit) error { e.Record.Service.Port = 1; return context.Canceled })
		if err != context.Canceled || notify.Closed(before.Changed) {
			t.Errorf("got %v and %s", err, encode(b.Snapshot().Records))
		}
		b.must(b.Close())
		if err := b.register("b"); err != ErrClosed {
			t.Errorf("after Close: %v", err)
		}
	})
}

func TestLimits(t *testing.T) {
	probing := func(interval time.Duration) catalog.Check {
		c := httpCheck("", "80")
		c.Interval = interval
		return c
	}
	ttl := ttlCheck("", time.Hour)
	for _, c := range []struct {
		text        string
		kind        error
		service     string // "*" is a new one each time
		check       catalog.Check
		batch, fits int // checks in a registration; registrations
	}{
		{"1000 services", catalog.ErrFull, "*", ttl, 0, MaxServices},
		{"2000 checks", catalog.ErrFull, "*", ttl, 16, MaxChecks / 16},
		{"16 checks", catalog.ErrInvalid, "a", ttl, 1, 16},
		{"64 checks without", catalog.ErrFull, "", ttl, 8, MaxNodeChecks / 8},
		{"1000 HTTP, TCP, gRPC, DNS and script", catalog.ErrFull, "*", probing(time.Minute), 10, MaxProbes / 10},
		{"200 probes per second", catalog.ErrFull, "*", probing(time.Millisecond), 10, MaxProbeRate / 10},
		{"8 MiB", catalog.ErrFull, "*", catalog.Check{Notes: strings.Repeat("x", 47<<10)}, 1, 173},
	} {
		inBubble(t, "", func(b *bench) {
			register := func(i int) error {
				checks := slices.Repeat([]catalog.Check{c.check}, c.batch)
				for j := range checks {
					checks[j].ID = fmt.Sprint(i, "-", j)
				}
				return b.register(strings.Replace(c.service, "*", strconv.Itoa(i), 1), checks...)
			}
			for i := range c.fits {
				b.must(register(i))
			}
			if err := register(c.fits); !errors.Is(err, c.kind) || !strings.Contains(err.Error(), c.text) {
				t.Errorf("got %v, want %q", err, c.text)
			}
			service := strings.Replace(c.service, "*", "0", 1)
			b.maintain(service)
			b.must(b.Put(t.Context(), b.key(service), func(e *catalog.Edit) error { // what is there may change
				e.Record.Checks[0].Name = "renamed"
				return nil
			}))
		})
	}
}

func TestNewReasonOfAWatchedFailureIsNotDeferred(t *testing.T) {
	inBubble(t, "", func(b *bench) {
		b.must(b.register("a", ttlCheck("a1", time.Hour)))
		b.must(b.Update(t.Context(), b.key("a"), func(e *catalog.Edit) error { e.Record.Service.Watched = true; return nil }))

		for range 2 {
			b.report("a1", "passing", "")
			var published []string
			for _, output := range []string{"a", "b", "b", "c", "d", "e"} {
				b.report("a1", "critical", output)
				published = append(published, b.public("a1").Output)
			}
			if got, want := strings.Join(published, ""), "abbcdd"; got != want {
				t.Errorf("got the outputs %s, want %s", got, want)
			}
		}
	})
}

func TestOutputsNeverMakeARecordTooLarge(t *testing.T) {
	inBubble(t, "", func(b *bench) {
		for i := range 8 {
			b.must(b.register("a", ttlCheck(strconv.Itoa(i), time.Hour)))
			b.report(strconv.Itoa(i), "passing", strings.Repeat("<", 5000)) // six bytes each in JSON
		}
		local, size := b.Snapshot().Records[b.key("a")], len(encode(b.Published().Records[b.key("a")]))
		if size > catalog.MaxRecordBytes || b.public("7").Output == "" || len(local.Checks[7].Output) != catalog.MaxOutput {
			t.Errorf("published %d bytes; the local output has %d", size, len(local.Checks[7].Output))
		}
	})
}

func TestConcurrentEditsAreAllKept(t *testing.T) {
	inBubble(t, t.TempDir(), func(b *bench) {
		b.must(b.register("a", ttlCheck("c", time.Hour)))
		var editing sync.WaitGroup
		for _, edit := range []func(context.Context, string, func(*catalog.Edit) error) error{b.Put, b.Put, b.Update} {
			editing.Go(func() {
				for range 10 {
					if err := edit(t.Context(), b.key("a"), func(e *catalog.Edit) error { e.Record.Service.Port++; return nil }); err != nil {
						t.Error(err)
					}
				}
			})
		}
		for i := range 200 {
			b.report("c", "passing", strconv.Itoa(i))
		}
		editing.Wait()
		sleep(time.Minute)
		b.kill()
		b.open()
		if r := b.Snapshot().Records[b.key("a")]; r.Service.Port != 30 || r.Checks[0].Output != "199" {
			t.Errorf("got %s", encode(r))
		}
	})
}

func TestLogEndsWithTheTrueStatus(t *testing.T) {
	inBubble(t, "", func(b *bench) {
		b.must(b.register("web", ttlCheck("c", time.Hour)))
		want := func(lines int, status string) {
			b.t.Helper()
			b.mu.Lock()
			defer b.mu.Unlock()
			if log := strings.Split(b.log.String(), " status=")[1:]; len(log) != lines || !strings.HasPrefix(log[lines-1], status) {
				b.t.Fatalf("want %d lines, the last with %s:\n%s", lines, status, &b.log)
			}
		}
		for range 10 {
			b.report("c", catalog.Passing, "")
			b.report("c", catalog.Critical, "")
		}
		want(3, catalog.Passing)
		sleep(warnEvery)
		want(4, catalog.Critical)
		b.report("c", catalog.Passing, "")
		want(5, catalog.Passing)
	})
}
