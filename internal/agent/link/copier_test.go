package link

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/node/config"
)

func TestOnlyChangesAreCopied(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		a := c.startAgent("a", "web", "api")
		sleep(2 * repairEvery)
		a.sent(anyRequest)
		a.set("web", catalog.Critical)
		a.flush()
		if !locked(a, func() bool { return a.leases["web@a"].Draining }) {
			t.Error("Flush returned before apply had the change")
		}
		sleep(30 * time.Second)
		if sent := a.sent(request.isCopy); len(sent) != 1 || strings.Contains(sent[0].body, "api") {
			t.Errorf("sent %v", sent)
		}
		a.put(catalog.ServiceKey("a", "api"), nil)
		if a.flush(); a.sees("api@a") {
			t.Error("the removed service is still there")
		}
	})
}

func TestBatchesFitTheBodyLimit(t *testing.T) {
	inCluster(t, 1, config.Config{MaxBody: 8 << 10}, func(t *testing.T, c *cluster) {
		a := c.newAgent("a")
		for i := range 30 {
			id := fmt.Sprint("web", i)
			r := &catalog.Record{Service: &catalog.Service{ID: id, Service: "web"}}
			for j := range 10 {
				r.Checks = append(r.Checks, catalog.Check{ID: fmt.Sprint(id, j), Name: "c", Output: strings.Repeat("x", catalog.MaxOutput)})
			}
			a.put(catalog.ServiceKey("a", id), r)
		}
		a.start().awaitReady(time.Second).flush()
		if n := a.count("web"); n != 30 || a.Stats().Failures > 0 {
			t.Errorf("the catalog has %d leases; %+v", n, a.Stats())
		}
	})
}

func TestQuotaDelaysNoOtherChange(t *testing.T) {
	inCluster(t, 1, config.Config{Quotas: config.Quotas{Leases: 5}}, func(t *testing.T, c *cluster) {
		other := c.grant("other")
		c.grant("fifth")
		a := c.startAgent("a", "api", "web")
		began := time.Now()
		a.set("extra", catalog.Passing)
		a.set("web", catalog.Critical)
		err := a.Flush(t.Context())
		refused, _ := errors.AsType[Refusals](err)
		if !errors.Is(err, catalog.ErrFull) || len(refused) != 1 || !strings.Contains(err.Error(), "extra@a") || a.Stats().InSync {
			t.Errorf("Flush: %v; %+v", err, a.Stats())
		}
		if c.state("web@a") != "draining" || time.Since(began) > 500*time.Millisecond {
			t.Errorf("after %v, web is %q", time.Since(began), c.state("web@a"))
		}
		a.sent(anyRequest)
		sleep(30 * time.Second)
		if sent := a.sent(request.isCopy); len(sent) > 7 || strings.Count(a.logged(), "extra@a") != 1 {
			t.Errorf("%d requests; want few, and one warning", len(sent))
		}
		must(c.admin.Release(t.Context(), "other", other.Epoch))
		c.awaitState("extra@a", "alive", refusalPauses.Max)
		a.flush()
	})
}

func TestRefusedFailureRemovesTheService(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		a := c.startAgent("a", "api", "web")
		a.intercept(refuse(wire.CodeInvalidRequest, func(r request) bool { return strings.Contains(r.body, catalog.Critical) }))
		a.set("web", catalog.Critical)
		if err := a.Flush(t.Context()); !errors.Is(err, catalog.ErrInvalid) || c.state("web@a") != "" {
			t.Errorf("Flush: %v; web is %q", err, c.state("web@a"))
		}
		sleep(3 * testTTL)
		c.awaitState("api@a", "alive", 0)
		a.set("web", catalog.Passing)
		a.flush()
		c.awaitState("web@a", "alive", 0)
	})
}

func TestLeaseExpiresIfAFailureCannotBeCopied(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		a := c.startAgent("a", "web")
		a.intercept(refuse(wire.CodeInternal, request.isCopy))
		a.set("new", catalog.Critical) // harms nobody
		sleep(3 * testTTL)
		if err := a.Flush(t.Context()); err == nil || c.state("web@a") != "alive" || a.Stats().Failures == 0 {
			t.Errorf("Flush: %v; web is %q; %+v", err, c.state("web@a"), a.Stats())
		}
		a.set("web", catalog.Critical)
		c.awaitState("web@a", "", 2*testTTL+2*time.Second)
		a.intercept(nil)
		c.awaitState("web@a", "draining", testTTL)
	})
}

func TestChangesByOthersAreRepaired(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		a := c.startAgent("a", "web", "api")
		must(admin.New(c.admin).Evict(t.Context(), "web@a"))
		c.awaitState("web@a", "alive", 2*repairEvery)

		t.Log("a request that was delayed arrives after later ones")
		late := a.sent(request.isCopy)[0]
		a.set("web", catalog.Critical)
		a.put(catalog.ServiceKey("a", "api"), nil)
		a.flush()
		resend := func() error {
			_, _, err := c.admin.Do(t.Context(), http.MethodPut, late.path, nil, json.RawMessage(late.body), nil)
			return err
		}
		if err := resend(); err != nil {
			t.Fatal(err)
		}
		c.awaitState("web@a", "draining", 2*repairEvery)
		c.awaitState("api@a", "", 2*repairEvery)

		t.Log("after a failure, it has no effect")
		a.intercept(refuse(wire.CodeInternal, request.isCopy))
		a.set("new", catalog.Passing)
		sleep(time.Second)
		a.intercept(nil)
		c.awaitState("new@a", "alive", testTTL)
		if err := resend(); !errors.Is(err, wire.CodeStaleSequence) {
			t.Errorf("the late request: %v", err)
		}

		t.Log("somebody keeps evicting")
		a.sent(anyRequest)
		for range 100 {
			_, _ = admin.New(c.admin).Evict(t.Context(), "web@a")
			sleep(50 * time.Millisecond)
		}
		if sent := a.sent(request.isCopy); len(sent) > 8 {
			t.Errorf("%d repairs in 5 s", len(sent))
		}
	})
}

func TestOutageDoesNotStopRenewals(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		a := c.startAgent("a", "web")
		a.intercept(refuse(wire.CodeNoLeader, anyRequest))
		a.set("web", catalog.Critical)
		sleep(2 * testTTL)
		a.sent(anyRequest)
		sleep(testTTL)
		if len(a.sent(func(r request) bool { return strings.HasSuffix(r.path, "/heartbeat") })) == 0 {
			t.Error("the agent sends no heartbeats")
		}
	})
}

func TestLeaseExpiresWhileACopyHangs(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		a := c.startAgent("a", "web")
		sleep(2 * repairEvery)
		a.intercept(func(r request) error {
			if r.isCopy() { // as on a path that drops large packets
				sleep(10 * time.Second)
				return errors.New("timeout")
			}
			return nil
		})
		a.set("new", catalog.Passing)
		sleep(time.Second)
		a.set("web", catalog.Critical)
		c.awaitState("web@a", "", 2*testTTL+testTTL/2)
	})
}

func TestRemovalEndsARefusal(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		a := c.startAgent("a", "web")
		sleep(2 * repairEvery)
		a.intercept(refuse(wire.CodeInvalidRequest, func(r request) bool { return strings.Contains(r.body, catalog.Warning) }))
		a.set("web", catalog.Warning)
		if err := a.Flush(t.Context()); !errors.Is(err, catalog.ErrInvalid) {
			t.Errorf("Flush: %v", err)
		}
		a.put(catalog.ServiceKey("a", "web"), nil)
		a.flush()
	})
}

func TestFailedServiceCannotBeUndrained(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		a := c.startAgent("a", "web")
		a.set("web", catalog.Critical)
		a.flush()
		must(admin.New(c.admin).Patch(t.Context(), "web@a", wire.Patch{Epoch: c.epoch("web@a"), State: new("alive")}))
		c.awaitState("web@a", "draining", 2*repairEvery)
	})
}
