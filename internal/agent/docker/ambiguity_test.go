package docker

import (
	"fmt"
	"strings"
	"testing"
)

func (b *bench) expectAmbiguities(want string) {
	b.t.Helper()
	b.locked(func() {
		if got := fmt.Sprint(b.status.Ambiguities); got != "["+want+"]" {
			b.t.Errorf("got %s, want %s", got, want)
		}
	})
}

// The loopback network stands for those in which the agent has an interface.
func TestTheChoiceOfANetwork(t *testing.T) {
	const (
		far      = `"back": {"NetworkID": "1", "IPAddress": "198.51.100.2", "Gateway": "198.51.100.1"}, "front": {"NetworkID": "2", "IPAddress": "203.0.113.2", "Gateway": "203.0.113.1"}`
		bridges  = `"back": {"NetworkID": "1", "IPAddress": "127.0.0.2", "Gateway": "127.0.0.1"}, "front": {"NetworkID": "2", "IPAddress": "127.0.0.3", "Gateway": "127.0.0.1"}`
		joined   = `"back": {"NetworkID": "1", "IPAddress": "127.0.0.2", "Gateway": "127.0.0.9"}, "front": {"NetworkID": "2", "IPAddress": "127.0.0.3", "Gateway": "127.0.0.9"}`
		docker25 = `"back": {"NetworkID": "1", "IPAddress": "127.0.0.2"}, "front": {"NetworkID": "2", "IPAddress": "127.0.0.3", "Gateway": "127.0.0.1"}`
		open     = "{rollcall.network a uses the network back rather than front}"
	)
	internal := map[string]string{"/networks/1": `{"Internal": true}`, "/networks/2": "{}"}
	for name, c := range map[string]struct {
		networks, label    string
		objects            map[string]string
		address, ambiguity string
	}{
		"on the host":                 {networks: bridges, objects: internal, address: "127.0.0.3"},
		"on another machine":          {networks: far, objects: internal, address: "203.0.113.2"},
		"in a container in both":      {networks: joined, objects: internal, address: "127.0.0.2", ambiguity: open},
		"the label wins":              {networks: bridges, objects: internal, label: "back", address: "127.0.0.2"},
		"none is internal":            {networks: bridges, objects: map[string]string{"/networks/1": "{}", "/networks/2": "{}"}, address: "127.0.0.2", ambiguity: open},
		"behind a proxy":              {networks: bridges, address: "127.0.0.2", ambiguity: open},
		"behind a proxy of Docker 25": {networks: docker25, address: "127.0.0.3"},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(b *bench) {
				b.locked(func() { b.objects = c.objects })
				b.create("a", `{"NetworkSettings": {"Networks": {"shop_default": {}, `+c.networks+`}}}`, web, "rollcall.network="+c.label)
				b.play("a", "start")

				b.expect(2*syncEvery, "a passing")
				if got := b.record("a").Service.Address; got != c.address {
					t.Errorf("got %s, want %s", got, c.address)
				}
				b.expectAmbiguities(c.ambiguity)
			})
		})
	}
}

func TestAnAmbiguityIsLoggedOnceAndEndsWithItsLabel(t *testing.T) {
	const twoPorts = `{"Config": {"ExposedPorts": {"443/tcp": {}}}}`
	inBubble(t, func(b *bench) {
		for _, id := range []string{"a", "b"} {
			b.create(id, twoPorts, strings.Fields(createdLabels)...)
			b.play(id, "start, kill=15 die=0, start")
		}
		b.expect(2*syncEvery, "a passing, b passing")
		b.expectAmbiguities("{rollcall.port shop/web has the ports [80 443]}")
		if log := b.log.String(); strings.Count(log, "rollcall.port") != 1 {
			t.Errorf("the log is:\n%s", log)
		}

		b.create("c", twoPorts, strings.Fields(createdLabels+" rollcall.port=80")...)
		b.play("c", "start")
		b.play("a", "kill=15 die=0")
		b.play("b", "kill=15 die=0")
		b.expectAmbiguities("")
	})
}

func TestAServiceOfTwoProjectsIsAmbiguousUntilBothNameIt(t *testing.T) {
	const mixed = "{rollcall.service the service web mixes the projects blog and shop}"
	inBubble(t, func(b *bench) {
		start := func(id, labels string) {
			b.create(id, "", strings.Fields(createdLabels+" rollcall.enable=true "+labels)...)
			b.play(id, "start")
		}
		start("shop1", "")
		start("blog1", "com.docker.compose.project=blog")
		b.expect(0, "blog1 passing, shop1 passing")
		b.expectAmbiguities(mixed)

		start("blog2", "com.docker.compose.project=blog rollcall.service=web")
		b.play("blog1", "kill=15 die=0")
		b.expectAmbiguities(mixed)

		start("shop2", "rollcall.service=web")
		b.play("shop1", "kill=15 die=0")
		b.expectAmbiguities("")
	})
}
