package dns

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/miekg/dns"
)

// queryFrom returns the response that a client at addr gets over UDP.
func (f *fixture) queryFrom(addr, question string, edns uint16) *dns.Msg {
	f.t.Helper()
	query := newQuery(question)
	if edns != 0 {
		query.SetEdns0(edns, false)
	}
	packet, _ := f.server.answerPacket(packQuery(f.t, query), f.server.udpClient(netip.MustParseAddr(addr)))

	reply := new(dns.Msg)
	if err := reply.Unpack(packet); err != nil {
		f.t.Fatal(err)
	}
	return reply
}

func sortedData(records []dns.RR) (data []string) {
	for _, rr := range records {
		data = append(data, recordData(rr))
	}
	slices.Sort(data)
	return data
}

func countMissing(before, after []string) int {
	return len(slices.DeleteFunc(slices.Clone(before), func(data string) bool { return slices.Contains(after, data) }))
}

func TestATruncatedResponseKeepsItsRecordsInAnyOrder(t *testing.T) {
	f := startServer(t, Config{})
	f.registerMany("web", 40)
	query := newQuery("web.service.rollcall A")
	want, firsts := sortedData(f.exchange("udp", query).Answer), make(map[string]bool)

	for range 600 {
		conn := f.dial("udp") // from another port
		reply := f.exchangeOn(conn, query)
		conn.Close()
		if got := sortedData(reply.Answer); !reply.Truncated || !slices.Equal(got, want) {
			t.Fatalf("TC %v with %v, want TC with %v", reply.Truncated, got, want)
		}
		firsts[recordData(reply.Answer[0])] = true
	}
	if len(firsts) != len(want) {
		t.Errorf("%d of %d records came first", len(firsts), len(want))
	}
}

// The sizes cover each remainder, so a record size that is off by one byte fails.
func TestAllNodesTruncateAlikeAtEverySize(t *testing.T) {
	var addresses []string
	for i := range 60 {
		addresses = append(addresses, fmt.Sprint("10.0.0.", i), fmt.Sprint("fd00::", i), strings.Repeat("h", i+1)+".test")
	}
	nodes := []*fixture{startServer(t, Config{}), startServer(t, Config{})}
	for _, f := range nodes {
		f.register("default", "alias", "web.service.rollcall")
		for _, address := range addresses {
			f.register("default", "web", address)
		}
		slices.Reverse(addresses)
	}

	for _, question := range []string{"web.service.rollcall A", "WEB.service.rollcall AAAA", "_web._tcp.rollcall SRV", "alias.service.rollcall A"} {
		for size := uint16(511); size < 600; size++ {
			edns := size
			if size < dns.MinMsgSize {
				edns = 0
			}
			for _, from := range []string{"192.0.2.1", "::1"} {
				one, other := nodes[0].queryFrom(from, question, edns), nodes[1].queryFrom(from, question, edns)
				if !one.Truncated || !slices.Equal(sortedData(one.Answer), sortedData(other.Answer)) {
					t.Fatalf("%s from %s with size %d: want TC and the same records in\n%v\n%v", question, from, edns, one, other)
				}
			}
		}
	}
}

func TestAnInstanceThatComesOrGoesDisplacesOneRecordAtMost(t *testing.T) {
	f := startServer(t, Config{})
	f.registerMany("web", 40)
	records := func() []string { return sortedData(f.queryFrom("192.0.2.1", "web.service.rollcall SRV", 1232).Answer) }

	for i := range 40 {
		before := records()
		f.register("default", "web", fmt.Sprint("10.0.1.", i))
		between := records()
		f.drain(fmt.Sprint("web@10.0.0.", i))
		if came, went := countMissing(before, between), countMissing(between, records()); came > 1 || went > 1 {
			t.Fatalf("a new instance displaced %d records, and a drain %d", came, went)
		}
	}
}

func TestClientsSpreadOverAllInstances(t *testing.T) {
	const instances, clients = 180, 600
	f := startServer(t, Config{UDPSize: DefaultUDPSize})
	f.registerMany("web", instances)
	const question = "web.service.rollcall SRV"

	for name, query := range map[string]func(i int) *dns.Msg{
		"IPv4": func(i int) *dns.Msg { return f.queryFrom(fmt.Sprintf("10.1.%d.%d", i>>8, i&255), question, 1232) },
		"IPv6": func(i int) *dns.Msg { return f.queryFrom(fmt.Sprint("fd00::", i), question, 1232) },
		"loopback": func(i int) *dns.Msg {
			f.server.machine = fmt.Sprint("m", i)
			return f.queryFrom("127.0.0.1", question, 1232)
		},
	} {
		counts, total := make(map[string]int), 0
		for i := range clients {
			for _, rr := range query(i).Answer {
				counts[recordData(rr)]++
				total++
			}
		}

		if len(counts) != instances {
			t.Errorf("%s: the clients got %d of %d instances", name, len(counts), instances)
		}
		for record, count := range counts {
			if mean := total / instances; count < mean/2 || count > 2*mean {
				t.Errorf("%s: %d clients got %s, want about %d", name, count, record, mean)
			}
		}
	}
}

func TestAResolverStillGetsEveryInstanceFirst(t *testing.T) {
	f := startServer(t, Config{})
	f.registerMany("web", 3)
	for _, host := range []string{"a.test", "b.test", "c.test"} {
		f.register("default", "db", host)
	}
	for _, question := range []string{"web.service.rollcall A", "web.service.rollcall SRV", "db.service.rollcall A"} {
		firsts := make(map[string]bool)
		for range 100 {
			firsts[recordData(f.queryFrom("192.0.2.1", question, 0).Answer[0])] = true
		}
		if len(firsts) != 3 {
			t.Errorf("%s: only %v came first", question, firsts)
		}
	}
}

func TestOnlyLoopbackHasALargerDefaultSize(t *testing.T) {
	for _, c := range []struct {
		setting int
		from    string
		edns    uint16
		records int
	}{
		{0, "127.0.0.1", 65535, 173},
		{0, "::1", 8192, 173},
		{0, "::ffff:127.0.0.2", 8192, 173},
		{0, "127.0.0.1", 4096, 25},
		{0, "127.0.0.1", 1232, 25},
		{0, "127.0.0.1", 0, 10},
		{0, "192.0.2.1", 8192, 25},
		{1232, "127.0.0.1", 8192, 25},
		{8192, "192.0.2.1", 8192, 173},
	} {
		f := startServer(t, Config{UDPSize: c.setting})
		f.registerMany("web", 180)

		if reply := f.queryFrom(c.from, "web.service.rollcall SRV", c.edns); len(reply.Answer) != c.records || !reply.Truncated {
			t.Errorf("%+v: %d records, TC %v", c, len(reply.Answer), reply.Truncated)
		}
	}
}

func TestOverTCPOnlyGlueGivesWayToTheSizeOfHAProxy(t *testing.T) {
	for _, c := range []struct {
		instances int
		edns      uint16
		allGlue   bool
	}{{129, 8192, true}, {130, 8192, false}, {173, 8192, false}, {174, 8192, true}, {80, 4096, true}, {180, 65535, true}} {
		f := startServer(t, Config{})
		f.registerMany("web", c.instances)

		reply := f.exchange("tcp", newQuery("_web._tcp.service.rollcall SRV").SetEdns0(c.edns, false))
		reply.Compress = true
		glue := len(reply.Extra) - 1
		if len(reply.Answer) != c.instances || reply.Truncated || (glue == c.instances) != c.allGlue || !c.allGlue && reply.Len() > int(c.edns) {
			t.Errorf("%+v: %d records and %d of glue in %d bytes, TC %v", c, len(reply.Answer), glue, reply.Len(), reply.Truncated)
		}
	}
}
