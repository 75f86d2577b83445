package dns

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

func TestEveryFormOfNameResolvesAndItsParentsExist(t *testing.T) {
	f := startServer(t, Config{})
	f.register("default", "web", "10.0.0.1", "Blue", "v1.2", "é")
	f.register("default", "WEB", "10.0.0.2")
	f.register("default", "Billing.API", "10.0.0.3", "eu.west")
	f.register("default", "_my_db", "10.0.0.4", "_main")
	f.register("Team_A.prod", "web", "10.0.0.5", "blue")
	f.register("service", "ns", "10.0.0.6")
	f.register("DEFAULT", "web", "10.0.0.7")
	for name, want := range map[string]string{
		"wEb.SerVice":                       "10.0.0.1, 10.0.0.2",
		"_web._tcp.service":                 "10.0.0.1, 10.0.0.2",
		"_web._udp":                         "10.0.0.1, 10.0.0.2",
		"web.service.DEFAULT.ns":            "10.0.0.1, 10.0.0.2",
		"blue.web.service":                  "10.0.0.1",
		"v1.2.web.service":                  "10.0.0.1",
		`_web._v1\.2.service`:               "10.0.0.1",
		`\195\169.web.service`:              "10.0.0.1",
		"eu.west.billing.api.service":       "10.0.0.3",
		`billing\.api.service`:              "10.0.0.3",
		"_billing.api._tcp.service":         "10.0.0.3",
		"_main._my_db.service":              "10.0.0.4",
		"__my_db._tcp.service":              "10.0.0.4",
		"_web._blue.service.team_a.prod.ns": "10.0.0.5",
		"ns.service.service.ns":             "10.0.0.6",
		"0A000009.addr":                     "10.0.0.9",
	} {
		name += ".Rollcall."
		f.expect(name+" A", want)
		for _, start := range dns.Split(name) {
			if reply := f.exchange("udp", newQuery(name[start:]+" A")); reply.Rcode != dns.RcodeSuccess {
				t.Errorf("%s, a parent of %s: %s", name[start:], name, dns.RcodeToString[reply.Rcode])
			}
		}
	}
	for _, name := range []string{"web", "we.service", "red.web.service", "_db._tcp.service", "web.service.other.ns", "0a.addr", `\000.service`, "*.service"} {
		f.expect(name+".rollcall A", "NXDOMAIN")
	}
	for _, question := range []string{". NS", "example.test A", "xrollcall A", `web\.rollcall A`, "rollcall AXFR"} {
		f.expect(question, "REFUSED")
	}
}

func TestRecordsFollowTheKindOfAddress(t *testing.T) {
	f := startServer(t, Config{Zone: "Z"})
	f.register("default", "mixed", "10.0.0.1")
	f.register("default", "mixed", "::ffff:10.0.0.1")
	f.register("default", "mixed", "db.test")
	f.register("default", "six", "[fd00::1]")
	f.register("default", "host", "DB.test")
	f.register("default", "url", "http://db.test/")
	f.apply(&registry.Grant{NS: "default", ID: "a", TTL: 1000, Spec: lease.Spec{Service: "portless", Address: "10.0.0.2"}})
	f.apply(&registry.Grant{NS: "default", ID: "b", TTL: 1000, Spec: lease.Spec{
		Service: "heavy", Address: "db.test:81", Meta: []lease.Pair{{Key: "weight", Value: "7"}},
	}})
	const six = "fd000000000000000000000000000001.0050.addr.z."
	f.expect("mixed.service.z A", "10.0.0.1")
	f.expect("mixed.service.z ANY", "10.0.0.1")
	f.expect("mixed.service.z AAAA", "NODATA")
	f.expect("mixed.service.z CNAME", "NODATA")
	f.expect("mixed.service.z SRV", "+10.0.0.1, 1 1 80 0a000001.0050.addr.z., 1 1 80 db.test.")
	f.expect("six.service.z AAAA", "fd00::1")
	f.expect("six.service.z SRV", "+fd00::1, 1 1 80 "+six)
	f.expect(six+" AAAA", "fd00::1")
	f.expect(six+" A", "NODATA")
	f.expect("host.service.z A", "db.test.")
	f.expect("url.service.z A", "NODATA")
	f.expect("url.service.z SRV", "NODATA")
	f.expect("portless.service.z A", "10.0.0.2")
	f.expect("portless.service.z SRV", "NODATA")
	f.expect("heavy.service.z SRV", "1 7 81 db.test.")
	f.expect("z NS", "+127.0.0.1, 7f000001.addr.z.")
	f.expect("z SOA", "7f000001.addr.z. hostmaster.z. 1 3600 600 86400 0")
}

func TestAnInstanceAppearsDrainsAndEnds(t *testing.T) {
	f := startServer(t, Config{})
	const question = "web.service.rollcall A"
	f.expect(question, "NXDOMAIN")
	f.registerMany("web", 2)
	f.expect(question, "10.0.0.0, 10.0.0.1")
	f.register("default", "Web", "10.0.0.2")
	f.expect(question, "10.0.0.0, 10.0.0.1, 10.0.0.2")
	f.drain("web@10.0.0.0")
	f.expect(question, "10.0.0.1, 10.0.0.2")
	f.apply(&registry.Evict{NS: "default", ID: "Web@10.0.0.2"})
	f.expect(question, "10.0.0.1")
	f.drain("web@10.0.0.1")
	f.expect(question, "NXDOMAIN")
}

func TestAnswersAreShuffledWithUnreadyInstancesLast(t *testing.T) {
	f := startServer(t, Config{Unready: UnreadyLast, TTL: 5 * time.Second})
	f.registerMany("web", 4)
	f.drain("web@10.0.0.0")
	conn, orders := f.dial("tcp"), make(map[string]bool)
	for range 300 {
		answer := f.exchangeOn(conn, newQuery("web.service.rollcall SRV")).Answer
		if len(answer) != 4 || recordData(answer[3]) != "2 1 80 0a000000.0050.addr.rollcall." || answer[0].Header().Ttl != 5 {
			t.Fatalf("got %v, want the draining instance last and a TTL of 5", answer)
		}
		orders[fmt.Sprint(answer)] = true
	}
	if len(orders) != 6 {
		t.Errorf("three instances came in %d orders, want 6", len(orders))
	}
}

func TestANodeThatDoesNotKnowNeverSaysNobody(t *testing.T) {
	f := startServer(t, Config{})
	f.registerMany("web", 1)
	f.setStatus(api.Status{NeverCaughtUp: true})
	f.expect("web.service.rollcall A", "SERVFAIL")
	for _, status := range []api.Status{{}, {StalenessKnown: true, Staleness: time.Hour}} {
		f.setStatus(status)
		f.expect("web.service.rollcall A", "10.0.0.0")
		f.expect("_tcp.service.rollcall A", "NODATA")
		for _, name := range []string{"db", "_db", "blue.web", "_db._tcp"} {
			f.expect(name+".service.rollcall A", "SERVFAIL")
		}
	}
}

func TestOnlyTheNamedNamespacesAreServed(t *testing.T) {
	f := startServer(t, Config{Secured: true, Namespaces: []string{"Prod"}})
	f.register("default", "web", "10.0.0.1")
	f.register("prod", "web", "10.0.0.2")
	f.expect("web.service.prod.ns.rollcall A", "NXDOMAIN")
	f.register("Prod", "web", "10.0.0.3")
	f.expect("web.service.prod.ns.rollcall A", "10.0.0.3")
	f.expect("web.service.rollcall A", "REFUSED")
	f.expect("web.service.missing.ns.rollcall A", "REFUSED")
}

func TestAnswersAreCutToTheSizeOfTheTransport(t *testing.T) {
	f := startServer(t, Config{UDPSize: DefaultUDPSize})
	f.registerMany("ten", 10)
	f.registerMany("mid", 2500)
	for _, c := range []struct {
		network, question string
		edns              uint16
		records           int
		truncated         bool
	}{
		{"udp", "ten.service.rollcall SRV", 0, 10, false}, // only glue is missing
		{"udp", "mid.service.rollcall SRV", 0, 10, true},
		{"udp", "mid.service.rollcall A", 0, 29, true},
		{"udp", "mid.service.rollcall A", 1, 28, true},
		{"udp", "mid.service.rollcall A", 800, 46, true},
		{"udp", "mid.service.rollcall A", 4096, 73, true},
		{"tcp", "mid.service.rollcall A", 512, 2500, false},
		{"tcp", "mid.service.rollcall SRV", 0, 1393, false},
	} {
		query := newQuery(c.question)
		if c.edns != 0 {
			query.SetEdns0(c.edns, false)
		}
		reply := f.exchange(c.network, query)
		if n := len(dns.Dedup(reply.Answer, nil)); n != c.records || reply.Truncated != c.truncated || (reply.IsEdns0() != nil) != (c.edns != 0) {
			t.Errorf("%+v: %d records, TC %v, OPT %v", c, n, reply.Truncated, reply.IsEdns0())
		}
	}
	f.registerMany("big", 1200) // the glue crosses the limit, beyond the reach of compression
	if reply := f.exchange("tcp", newQuery("big.service.rollcall SRV")); len(reply.Answer) != 1200 || len(reply.Extra) == 0 {
		t.Errorf("%d records and %d of glue, want 1200 and some", len(reply.Answer), len(reply.Extra))
	}
}

func TestOddQueriesGetTheirResponseCodes(t *testing.T) {
	f := startServer(t, Config{})
	for name, c := range map[string]struct {
		change func(*dns.Msg)
		want   int
	}{
		"update":        {func(m *dns.Msg) { m.Opcode = dns.OpcodeUpdate }, dns.RcodeNotImplemented},
		"no question":   {func(m *dns.Msg) { m.Question = nil }, dns.RcodeFormatError},
		"two questions": {func(m *dns.Msg) { m.Question = append(m.Question, m.Question[0]) }, dns.RcodeFormatError},
		"two OPT":       {func(m *dns.Msg) { m.SetEdns0(512, false).SetEdns0(512, false) }, dns.RcodeFormatError},
		"EDNS 1":        {func(m *dns.Msg) { m.SetEdns0(512, false).IsEdns0().SetVersion(1) }, dns.RcodeBadVers},
		"class CH":      {func(m *dns.Msg) { m.Question[0].Qclass = dns.ClassCHAOS }, dns.RcodeRefused},
	} {
		query := newQuery("rollcall SOA")
		c.change(query)
		if reply := f.exchange("udp", query); reply.Rcode != c.want || len(reply.Answer) > 0 {
			t.Errorf("%s: want code %d, got\n%v", name, c.want, reply)
		}
	}
	packet := packQuery(t, newQuery("rollcall SOA"))
	for n := headerSize; n < len(packet); n++ {
		var reply dns.Msg
		answer, _ := f.server.answerPacket(packet[:n], remoteClient)
		if err := reply.Unpack(answer); err != nil || reply.Rcode != dns.RcodeFormatError {
			t.Errorf("the first %d bytes of a query: code %d, %v", n, reply.Rcode, err)
		}
	}
	response, _ := f.server.answerPacket(packet, remoteClient)
	for _, noQuery := range [][]byte{nil, packet[:headerSize-1], response} {
		if answer, _ := f.server.answerPacket(noQuery, remoteClient); answer != nil {
			t.Errorf("%x was answered", noQuery)
		}
	}
}

func FuzzParseName(f *testing.F) {
	for _, seed := range []string{"a.B.service", "_a._tcp", `_a\.b._\000.service.x.y.ns`, "0a000001.addr", "a.b.node.dc1", "_a._tcp.dc1.dc", "dc1.dc1.dc", "_._", `\`, "", strings.Repeat("a.", 122) + "service"} {
		f.Add(seed + ".z.")
	}
	f.Fuzz(func(t *testing.T, name string) {
		names := newNaming(Config{Zone: "z"}.withDefaults())
		got := names.parseName(name)
		if lower := names.parseName(foldCase(name)); fmt.Sprint(lower) != fmt.Sprint(got) {
			t.Fatalf("got %v, but in lower case %v", got, lower)
		}
		if got.kind == addressName && names.parseName(nameOfAddress(got.addr, "z.")).addr != got.addr {
			t.Fatalf("the name of %v does not resolve to it", got.addr)
		}
		whole := strings.Join(splitLabels(name), ".")
		for _, sel := range got.selectors {
			if sel.service == "" || got.namespace == consulNamespace && !strings.Contains(whole, "dc1") || !strings.Contains(whole, sel.service) || !strings.Contains(whole, sel.tag) {
				t.Fatalf("%q gives %+v in the namespace %q", whole, sel, got.namespace)
			}
		}
	})
}

func BenchmarkAnswer(b *testing.B) {
	for _, instances := range []int{3, 1000, 100_000} {
		f := startServer(b, Config{})
		f.registerMany("web", instances)
		packet := packQuery(b, newQuery("web.service.rollcall SRV").SetEdns0(DefaultUDPSize, false))
		f.server.answerPacket(packet, remoteClient)
		for _, mode := range []string{"cached", "copied"} {
			b.Run(fmt.Sprintf("%d/%s", instances, mode), func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					if mode == "copied" {
						f.server.source.(*catalog).services = cache[*service]{}
					}
					f.server.answerPacket(packet, remoteClient)
				}
			})
		}
	}
}

func TestAStaleNodeDoesNotSayThatNobodyHasAnAddress(t *testing.T) {
	f := startServer(t, Config{})
	f.register("default", "web", "")
	f.expect("web.service.rollcall SRV", "NODATA")
	f.setStatus(api.Status{})
	f.expect("web.service.rollcall SRV", "SERVFAIL")
	f.expect("web.service.rollcall A", "SERVFAIL")
	f.register("default", "web", "10.0.0.1")
	f.expect("web.service.rollcall AAAA", "NODATA")
}

func TestAddressesThatOnlyTheHolderCanUseAreLeftOut(t *testing.T) {
	f := startServer(t, Config{})
	for _, address := range []string{"10.0.0.1", "0.0.0.0", "[::]:80", "::ffff:0.0.0.0", "fe80::1%eth0"} {
		f.register("default", "web", address)
	}
	f.expect("web.service.rollcall SRV", "+10.0.0.1, 1 1 80 0a000001.0050.addr.rollcall.")
	f.expect("web.service.rollcall AAAA", "NODATA")
}

func TestOnlyIrregularNamesRenewTheDirectory(t *testing.T) {
	f := startServer(t, Config{})
	directory := func() *cached[*directory] {
		f.expect("absent.service.rollcall A", "NXDOMAIN")
		return f.server.source.(*catalog).directories.findEntry("default").current.Load()
	}
	f.register("default", "Web", "10.0.0.1")
	first := directory()
	if f.register("default", "plain", "10.0.0.2"); directory() != first {
		t.Error("a name in lower case renews it")
	}
	if f.register("default", "a.b", "10.0.0.3"); directory() == first {
		t.Error("a name with a dot does not renew it")
	}
}

func TestAServiceThatRestartsDuringAQueryIsFoundAgain(t *testing.T) {
	f := startServer(t, Config{})
	f.register("default", "Web", "10.0.0.1")
	irregular := f.Replica.Leases().IrregularServices("default") // the first half of a query
	f.apply(&registry.Evict{NS: "default", ID: "Web@10.0.0.1"})
	f.server.source.(*catalog).findDirectory("default", irregular) // the second half
	f.register("default", "Web", "10.0.0.1")
	f.expect("web.service.rollcall A", "10.0.0.1")
}
