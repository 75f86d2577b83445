package link

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/node/config"
)

func isPoll(r request) bool { return strings.Contains(r.query, "max_stale_ms") }

func TestContactIsTruthful(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		a := c.startAgent("a")
		a.sent(anyRequest)
		for range 60 {
			sleep(500 * time.Millisecond)
			if leader, staleness, known := a.Contact(); !leader || !known || staleness > time.Second {
				t.Fatalf("Contact: %v, %v, %v", leader, staleness, known)
			}
		}
		if polls := a.sent(isPoll); len(polls) > 11 {
			t.Errorf("an idle agent polls %d times in 30 s", len(polls))
		}
		heal := a.partition()
		began := time.Now()
		if err := a.CatchUp(t.Context(), false); !errors.Is(err, errNoContact) || time.Since(began) > 6*time.Second {
			t.Errorf("CatchUp after %v: %v", time.Since(began), err)
		}
		sleep(10 * time.Second)
		began, cut := time.Now(), time.Since(began)
		if a.CatchUp(t.Context(), false) == nil || a.Flush(t.Context()) == nil || time.Since(began) > 0 || a.Stats().Staleness < cut {
			t.Errorf("after %v without contact: %+v, and calls take %v", cut, a.Stats(), time.Since(began))
		}
		heal()
		eventually(t, 3*time.Second, "contact", a.hasLeader)
	})
}

func TestFollowerLeavesANodeThatIsCutOff(t *testing.T) {
	inCluster(t, 3, config.Config{}, func(t *testing.T, c *cluster) {
		a := c.newAgent("a", "web")
		a.config.TTL = 15 * time.Second
		a.start().awaitReady(5 * time.Second)
		epoch := c.epoch("web@a")
		for i, from := range [][]string{c.hosts, {a.host}} { // the other nodes, and then the agent
			sleep(2 * pollWait)
			polls := a.sent(isPoll)
			used := polls[len(polls)-1].host
			from = slices.DeleteFunc(slices.Clone(from), func(host string) bool { return host == used })
			for _, host := range from {
				c.peers.Cut(used, host)
			}
			sleep(4 * time.Second)
			id := fmt.Sprint("new", i)
			c.grant(id)
			eventually(t, 4*time.Second, "the agent sees "+id, func() bool { return a.sees(id) && a.hasLeader() })
			for _, host := range from {
				c.peers.Heal(used, host)
			}
		}
		if c.epoch("web@a") != epoch {
			t.Error("the service has lost its lease")
		}
	})
}

func TestPagesAreAppliedTogether(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		a := c.startAgent("a")
		a.intercept(refuse(wire.CodeOverloaded, isPoll))
		sleep(2 * pollWait)
		const services = wire.MaxLimit/2 + 1 // with their records, more than a page
		b := c.newAgent("b")
		for i := range services {
			b.set(fmt.Sprint("web", i), catalog.Passing)
		}
		b.start().awaitReady(time.Second)
		a.intercept(nil)
		eventually(t, testTTL, "contact", a.hasLeader)
		if n := locked(a, func() int { return len(a.applied.Entries) }); n <= wire.MaxLimit {
			t.Errorf("apply got %d changes at once", n)
		}

		t.Log("a listing after compacted, with changes between its pages")
		gone := c.grant("gone")
		sleep(time.Second)
		var compact, change sync.Once
		a.intercept(func(r request) (err error) {
			if isPoll(r) {
				compact.Do(func() { err = wire.NewProblem(wire.CodeCompacted, "by the test") })
			} else if strings.Contains(r.query, "cursor") {
				change.Do(func() { must(c.admin.Release(t.Context(), "gone", gone.Epoch)); c.grant("added") })
			}
			return err
		})
		eventually(t, 2*pollWait, "a second listing", func() bool { return locked(a, func() bool { return a.listings == 2 }) })
		if n := a.count("web"); n != services || a.sees("gone") || !a.sees("added") {
			t.Errorf("%d leases; gone: %v; added: %v", n, a.sees("gone"), a.sees("added"))
		}
		if _, err := a.follower.fetch(t.Context(), nil, 1<<10); !errors.Is(err, errTooMuch) {
			t.Errorf("beyond the limit: %v", err)
		}
	})
}

func TestCatchUpSharesOnlyLaterRequests(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		a := c.startAgent("a")
		isRound := func(r request) bool { return strings.Contains(r.query, "consistency") }
		sleep(time.Second)
		a.sent(anyRequest)
		proceed := make(chan struct{})
		a.intercept(func(r request) error {
			if isRound(r) {
				<-proceed
			}
			return nil
		})
		var callers sync.WaitGroup
		for i := range 20 {
			callers.Go(func() {
				if err := a.CatchUp(t.Context(), i == 7); err != nil {
					t.Error(err)
				}
			})
			synctest.Wait()
		}
		close(proceed)
		callers.Wait()
		if rounds := a.sent(isRound); len(rounds) != 2 || !strings.Contains(rounds[0].query, "=leader") || !strings.Contains(rounds[1].query, "=linearizable") {
			t.Errorf("sent %v", rounds)
		}
		for i := range 5 { // the poll and the round race for each change
			id := fmt.Sprint("new", i)
			c.grant(id)
			if err := a.CatchUp(t.Context(), true); err != nil || !a.sees(id) {
				t.Fatalf("CatchUp: %v; %s is there: %v", err, id, a.sees(id))
			}
		}
	})
}

func TestRelayReturnsAfterApply(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		a := c.startAgent("a")
		a.intercept(func(r request) error {
			if isPoll(r) {
				sleep(time.Second)
			}
			return nil
		})
		c.grant("ends-the-poll")
		sleep(100 * time.Millisecond)
		result, err := a.Relay(t.Context(), wire.Relay{
			Method: http.MethodPut, Path: "/v1/catalog/register", Body: `{"Node":"ext","Address":"192.0.2.1","Service":{"Service":"db"}}`,
		})
		if err != nil || result.Status != http.StatusOK || !a.sees("db@ext") {
			t.Errorf("%+v, %v; the service is there: %v", result, err, a.sees("db@ext"))
		}
		c.grant("later") // the delayed poll brings both, and apply fails the test if it gets one twice
		eventually(t, 2*time.Second, "the poll", func() bool { return a.sees("later") })
	})
}

func TestBusyCatalogIsPolledAtALimitedPace(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		a := c.startAgent("a")
		a.sent(anyRequest)
		for i := range 100 {
			c.grant(fmt.Sprint("new", i))
			sleep(20 * time.Millisecond)
		}
		if polls := a.sent(isPoll); len(polls) > 25 {
			t.Errorf("%d polls in 2 s", len(polls))
		}
		eventually(t, 300*time.Millisecond, "the last change", func() bool { return a.sees("new99") })
	})
}

func TestAgentBeyondTheWatchLimitKeepsContact(t *testing.T) {
	for name, cfg := range map[string]config.Config{"node": {MaxWatches: 1}, "namespace": {Quotas: config.Quotas{Watches: 1}}} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 1, cfg, func(t *testing.T, c *cluster) {
				a, b := c.startAgent("a"), c.startAgent("b")
				a.sent(anyRequest)
				b.sent(anyRequest)
				lost := 0
				for range 600 {
					if sleep(50 * time.Millisecond); !a.hasLeader() || !b.hasLeader() {
						lost++
					}
				}
				if polls := len(a.sent(isPoll)) + len(b.sent(isPoll)); lost > 0 || polls > 100 {
					t.Errorf("no contact in %d of 600 samples; %d polls in 30 s", lost, polls)
				}
				c.grant("new")
				eventually(t, 2*time.Second, "the change", func() bool { return a.sees("new") && b.sees("new") })
				if !strings.Contains(a.logged()+b.logged(), "WARN") {
					t.Error("no warning")
				}
			})
		})
	}
}

func TestFaultSaysWhyThereIsNoContact(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		a := c.startAgent("a", "web")
		heal := a.partition()
		sleep(time.Minute)
		if err := a.Fault(); err == nil || errors.Is(err, errNoContact) || !errors.Is(a.Flush(t.Context()), err) {
			t.Errorf("got %v, want the error of the last request, also from Flush", err)
		}
		heal()
		eventually(t, time.Minute, "the fault is over", func() bool { return a.Fault() == nil })
	})
}
