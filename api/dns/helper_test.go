package dns

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"
	"go.uber.org/goleak"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/internal/tools/replicatest"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

const patience = time.Minute

var remoteClient = client{over: overUDP, position: 1, size: DefaultUDPSize}

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fixture is a running server, and its node with a real replica.
type fixture struct {
	t      testing.TB
	server *Server

	*replicatest.Store // its Mu also guards status
	status             api.Status
}

func startServer(t testing.TB, cfg Config) *fixture {
	t.Helper()
	f := &fixture{t: t, Store: replicatest.New(), status: api.Status{StalenessKnown: true}}
	cfg.Addr, cfg.Node = "127.0.0.1:0", f
	var err error
	if f.server, err = Listen(cfg); err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() { f.server.Run(t.Context()) })
	t.Cleanup(running.Wait)
	return f
}

func (f *fixture) Status() api.Status {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	return f.status
}

func (f *fixture) setStatus(status api.Status) {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	f.status = status
}

func (f *fixture) apply(c registry.Command) {
	if code := f.Apply(c).Results[0].Code; code != core.OK {
		f.t.Fatalf("%+v: code %v", c, code)
	}
}

// register grants a lease with the id "service@address" and port 80.
func (f *fixture) register(ns, service, address string, tags ...string) {
	spec := lease.Spec{Service: service, Address: address, Port: 80, Tags: tags}
	f.apply(&registry.Grant{NS: ns, ID: service + "@" + address, Spec: spec, TTL: 10_000})
}

func (f *fixture) registerMany(service string, count int) {
	for i := range count {
		f.register("default", service, fmt.Sprintf("10.%d.%d.%d", i>>16, i>>8&255, i&255))
	}
}

func (f *fixture) drain(id string) {
	l, _ := f.Replica.Leases().Get("default", id)
	f.apply(&registry.Patch{NS: "default", ID: id, Epoch: l.Epoch, State: new(lease.Draining)})
}

// newQuery makes a query from text such as "web.service.rollcall A".
func newQuery(question string) *dns.Msg {
	name, qtype, _ := strings.Cut(question, " ")
	return new(dns.Msg).SetQuestion(dns.Fqdn(name), dns.StringToType[qtype])
}

func packQuery(t testing.TB, query *dns.Msg) []byte {
	t.Helper()
	packet, err := query.Pack()
	if err != nil {
		t.Fatal(err)
	}
	return packet
}

func (f *fixture) dial(network string) *dns.Conn {
	f.t.Helper()
	conn, err := dns.DialTimeout(network, f.server.Addr(), patience)
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() { conn.Close() })
	return conn
}

func (f *fixture) exchange(network string, query *dns.Msg) *dns.Msg {
	f.t.Helper()
	return f.exchangeOn(f.dial(network), query)
}

func (f *fixture) exchangeOn(conn *dns.Conn, query *dns.Msg) *dns.Msg {
	f.t.Helper()
	reply, _, err := (&dns.Client{Timeout: patience}).ExchangeWithConn(query, conn)
	if err != nil {
		f.t.Fatalf("%v: %v", query.Question, err)
	}
	return reply
}

func recordData(rr dns.RR) string { return strings.TrimPrefix(rr.String(), rr.Header().String()) }

// expect asks over UDP and TCP. want is the sorted records with "+" before glue, NODATA, or
// a response code.
func (f *fixture) expect(question, want string) {
	f.t.Helper()
	for _, network := range []string{"udp", "tcp"} {
		query := newQuery(question)
		reply := f.exchange(network, query)
		var records []string
		owner := reply.Question[0].Name
		for _, rr := range reply.Answer {
			records = append(records, recordData(rr))
			if rr.Header().Name != owner {
				f.t.Errorf("%s: the owner of %v is not the name as it was asked", question, rr)
			}
			if alias, ok := rr.(*dns.CNAME); ok {
				owner = alias.Target
			}
		}
		for _, rr := range reply.Extra {
			records = append(records, "+"+recordData(rr))
		}
		slices.Sort(records)
		got := strings.Join(records, ", ")
		if reply.Rcode != dns.RcodeSuccess {
			got += dns.RcodeToString[reply.Rcode]
		} else if got == "" {
			got = "NODATA"
		}
		if got != want {
			f.t.Errorf("%s over %s: got %q, want %q", question, network, got, want)
		}
		negative := got == "NODATA" || got == "NXDOMAIN"
		if negative != (len(reply.Ns) == 1) || reply.Authoritative != (negative || len(records) > 0) ||
			reply.RecursionAvailable || reply.Question[0] != query.Question[0] {
			f.t.Errorf("%s: wrong flags, question or authority in\n%v", question, reply)
		}
	}
}
