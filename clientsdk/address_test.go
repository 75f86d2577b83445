package clientsdk

import (
	"context"
	"net/url"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

func TestServiceAddressesAsPeopleWriteThem(t *testing.T) {
	for _, c := range []struct {
		address  string
		port     int
		want     string
		wantPort int
	}{
		{"10.0.0.5", 8080, "10.0.0.5", 8080},
		{" 10.0.0.5 ", 8080, "10.0.0.5", 8080},
		{"10.0.0.5:8080", 0, "10.0.0.5", 8080},
		{" web.example:8080 ", 8080, "web.example", 8080},
		{"[::1]:8080", 0, "::1", 8080},
		{"[::1]", 8080, "::1", 8080},
		{"::1", 8080, "::1", 8080},
		{"[fe80::1%eth0]:8080", 0, "fe80::1%eth0", 8080},
		{"fe80::1%eth0", 0, "fe80::1%eth0", 0},
		{"", 8080, ownTestAddress, 8080},
		{":8080", 0, ownTestAddress, 8080},
		{"0.0.0.0:8080", 0, ownTestAddress, 8080},
		{"[::]:8080", 0, ownTestAddress, 8080}, // of a net.Listener
		{"", 0, "", 0},
		{"http://10.0.0.5:8080", 0, "http://10.0.0.5:8080", 0},
		{"/run/web.sock", 0, "/run/web.sock", 0},
	} {
		bubble(t, func(t *testing.T, b *bench) {
			b.register(t, func(r *Registration) { r.Address, r.Port = c.address, c.port })
			if got := b.lease("web-1").reg; got.Address != c.want || got.Port != c.wantPort {
				t.Errorf("%q and port %d are registered as %q and %d", c.address, c.port, got.Address, got.Port)
			}
		})
	}
}

func TestAddressesThatCannotBeSplitAreRegisteredAsGiven(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		l, g := b.register(t, nil), crew(t, b, 0, GatewayConfig{})
		for address, port := range map[string]int{"192.0.2.5:8080": 9090, "[::1]:0": 0, "serial:77000": 0} {
			reg := wire.Registration{Address: address, Port: port}
			errs := map[string]error{}
			_, errs["a"] = b.client.Register(t.Context(), Registration{ID: "a", Address: address, Port: port})
			_, errs["b"] = b.client.Grant(t.Context(), "b", reg, GrantOptions{Key: address})
			_, errs["c"] = g.Grant(t.Context(), "c", reg)
			_, errs["web-1"] = l.Update(t.Context(), wire.Patch{Address: &address, Port: &port})
			for id, err := range errs {
				if got := b.lease(id).reg; err != nil || got.Address != address || got.Port != port {
					t.Errorf("%s: %q and port %d are registered as %q and %d: %v", id, address, port, got.Address, got.Port, err)
				}
			}
		}
	})
}

func TestOnlyTheLeaseOfAnotherDeviceHasAPortWithoutAnAddress(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		if _, err := b.client.Grant(t.Context(), "here", wire.Registration{Port: 8080}, GrantOptions{}); err != nil {
			t.Fatal(err)
		}
		if _, err := crew(t, b, 0, GatewayConfig{}).Grant(t.Context(), "device", wire.Registration{Port: 8080}); err != nil {
			t.Fatal(err)
		}
		if here, device := b.lease("here").reg.Address, b.lease("device").reg.Address; here != ownTestAddress || device != "" {
			t.Errorf("this machine is at %q, the device at %q", here, device)
		}
	})
}

// If a port is set later, the lease needs an address too, and so does the next grant.
func TestAPortIsNeverWithoutAnAddress(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		l := b.register(t, nil)
		for _, patch := range []wire.Patch{{Port: new(8080)}, {Address: new(":8080")}} {
			if _, err := l.Update(t.Context(), patch); err != nil {
				t.Fatal(err)
			}
			if got := b.lease("web-1").reg; got.Address != ownTestAddress || got.Port != 8080 {
				t.Errorf("%+v", got)
			}
		}
		b.with(func(c *cluster) { c.end(c.leases["web-1"], wire.CauseExpired) })
		pass(testTTL)
		if got := b.lease("web-1").reg; got.Address != ownTestAddress || got.Port != 8080 {
			t.Errorf("granted again: %+v", got)
		}
		if _, err := l.Update(t.Context(), wire.Patch{Address: new("10.0.0.5:9090")}); err != nil {
			t.Fatal(err)
		}
		if got := b.lease("web-1").reg; got.Address != "10.0.0.5" || got.Port != 9090 {
			t.Errorf("%+v", got)
		}
	})
}

func TestAddressTowardsIsTheOneThatTheNodeSees(t *testing.T) {
	if got := addressTowards(t.Context(), &url.URL{Host: "127.0.0.1:7700"}); got != "127.0.0.1" {
		t.Errorf("got %q, want 127.0.0.1", got)
	}
}

func TestALoopbackAddressIsLeftToTheNode(t *testing.T) {
	for _, own := range []string{"127.0.0.1", "127.0.1.1", "::1"} {
		bubble(t, func(t *testing.T, b *bench) {
			b.client.ownAddress = func(context.Context, *url.URL) string { return own }
			want := func(when, id, address string) {
				t.Helper()
				if got := b.lease(id).reg.Address; got != address {
					t.Errorf("%s from %s: got %q, want %q", when, own, got, address)
				}
			}

			orPanic(b.client.Register(t.Context(), Registration{ID: "given", Address: "127.0.0.1:8080"}))
			want("a given host", "given", "127.0.0.1")
			orPanic(b.client.Register(t.Context(), Registration{ID: "port", Address: ":8080"}))
			want("only a port", "port", "0.0.0.0")
			orPanic(b.client.Grant(t.Context(), "granted", wire.Registration{Port: 8080}, GrantOptions{}))
			want("Grant", "granted", "0.0.0.0")

			l := b.register(t, nil)
			want("no port", "web-1", "")
			orPanic(l.Update(t.Context(), wire.Patch{Port: new(8080)}))
			want("an update", "web-1", "0.0.0.0")

			// The next epoch is registered at a node on another machine.
			b.client.ownAddress = func(context.Context, *url.URL) string { return ownTestAddress }
			b.with(func(c *cluster) { c.end(c.leases["web-1"], wire.CauseExpired) })
			pass(testTTL)
			want("the next epoch", "web-1", ownTestAddress)
		})
	}
}
