//go:build e2e

package e2e_test

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// leaseKind says how a lease is registered. Without a ticket, a request has the rights of a token.
type leaseKind struct {
	name                     string
	pinged, contender, agent bool
	child                    bool
	owner                    string
	ticket                   bool // a ticket sends the requests
	prefixed                 bool // the ids are under the owner's id_prefix
}

var leaseKinds = []leaseKind{
	{name: "plain"},
	{name: "pinged", pinged: true},
	{name: "contender", contender: true},
	{name: "child", child: true},
	{name: "agent", agent: true},                // a service that a real agent registers
	{name: "device", owner: "ann"},              // by a token
	{name: "member", owner: "ann", child: true}, // the child of such a device
	{name: "ticket", owner: "eve", ticket: true, prefixed: true},
	{name: "ticket-child", owner: "eve", ticket: true, prefixed: true, child: true},
	{name: "backend", owner: "eve", prefixed: true}, // by a token, for the owner's tickets
}

// address returns the address of the kind's leases. Nothing connects to it.
func (k leaseKind) address() string { return fmt.Sprint("192.0.2.", 100+slices.Index(leaseKinds, k)) }

func (k leaseKind) tag() string { return "tag-" + k.name + "-only" }

// readerSite is a node with DNS and the Consul API, and the leases of leaseKinds.
type readerSite struct {
	t                   *testing.T
	node                *process
	dnsAddr, consulAddr string
	agents              map[string]*localcluster.Agent // by namespace

	ids   map[string]string // by kind, in the default namespace
	roots []string          // those ids, or the ids of their parents
	seen  map[string]bool   // by reader and kind
}

func newReaderSite(t *testing.T) *readerSite {
	s := &readerSite{
		t: t, dnsAddr: clustertest.Addr(t), consulAddr: clustertest.Addr(t),
		agents: map[string]*localcluster.Agent{}, ids: map[string]string{}, seen: map[string]bool{},
	}
	c := newCluster(t, 1, 1)
	s.node = c[0]
	s.node.insecure = true // for ticket keys
	s.node.args = append(s.node.args, "--dns-addr", s.dnsAddr, "--consul-addr", s.consulAddr)
	for _, k := range leaseKinds {
		for _, ns := range []string{holdTrialOf(k).leaving, holdTrialOf(k).staying} {
			s.node.args = append(s.node.args, "--protection", "threshold=0.5,min=2,ns="+ns)
		}
	}
	s.node.start()
	c.awaitReady(t, patience)
	return s
}

func (s *readerSite) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// call sends a request to the node, with a ticket unless that is "".
func (s *readerSite) call(method, path, ticket string, body, out any) {
	s.t.Helper()
	header := http.Header{}
	if ticket != "" {
		header.Set("Authorization", "Bearer "+ticket)
	}
	if a := persist(func(int) answer { return send(s.t.Context(), method, s.node.endpoint()+path, header, body, out) }); !a.ok() {
		s.t.Fatalf("%s %s: %s: %s", method, path, a, a.problem.Detail)
	}
}

// text returns the body of a response with status 200.
func (s *readerSite) text(url string) string {
	s.t.Helper()
	req, err := http.NewRequestWithContext(s.t.Context(), http.MethodGet, url, nil)
	s.check(err)
	res, err := web.Do(req)
	s.check(err)
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != http.StatusOK {
		s.t.Fatalf("GET %s: %s, %v: %s", url, res.Status, err, body)
	}
	return string(body)
}

func (s *readerSite) put(ns, id, ticket string, r wire.Registration) (g wire.Grant) {
	s.t.Helper()
	s.call("PUT", wire.PathLeases+"/"+id+"?ns="+ns, ticket, r, &g)
	return g
}

// add registers n leases of a kind. Only an agent renews its lease.
func (s *readerSite) add(k leaseKind, ns string, n int, ttl time.Duration) {
	var prefix, ticket, id, root string
	r := wire.Registration{Service: k.name, Address: k.address(), Port: 80, Tags: []string{k.tag()}, Owner: k.owner, TTLMS: ttl.Milliseconds()}
	if k.prefixed {
		prefix, r.Meta = wire.TicketPrefix(k.owner), map[string]string{"registered-by": "consul"} // as an agent's service has it
	}
	if k.ticket {
		ticket = s.signTicket(ns, k.owner)
		r.Address, r.Port = "", 0       // a ticket may not set them; the kind backend has both under a ticket's prefix
		r.Meta["address"] = k.address() // by which readers of text find the lease
	}
	switch {
	case k.child:
		root = prefix + "parent-of-" + k.name
		parent := s.put(ns, root, ticket, wire.Registration{Owner: k.owner, TTLMS: r.TTLMS})
		r.Parent, r.TTLMS = &wire.Parent{ID: root, Epoch: parent.Epoch}, 0
	case k.contender:
		prefix, r.Service, r.Lock = "lock:", "", "lock"
	case k.agent:
		root = "agent:m1"
		s.startAgent(ns, ttl)
	}
	for i := range n {
		id = fmt.Sprintf("%s%s-abcdefghi%c", prefix, k.name, 'a'+i) // the form that clients give a contender's id
		switch {
		case k.pinged:
			query := url.Values{"ns": {ns}, "ttl": {ttl.String()}, "service": {k.name}, "address": {k.address()}, "port": {"80"}, "tag": r.Tags}
			s.call("POST", wire.PathLeases+"/"+id+"/ping?"+query.Encode(), "", nil, nil)
		case k.agent:
			service := map[string]any{"ID": id, "Name": k.name, "Address": k.address(), "Port": 80, "Tags": r.Tags}
			if a := ask("PUT", "http://"+s.agents[ns].Consul, "/v1/agent/service/register", service, nil, patience); !a.ok() {
				s.t.Fatalf("register with the agent: %s", a)
			}
			id += "@m1"
			eventually(s.t, patience, "the cluster has "+id, func() bool { return get(s.node.endpoint(), wire.PathLeases+"/"+id+"?ns="+ns, nil).ok() })
		default:
			s.put(ns, id, ticket, r)
		}
	}
	if ns == wire.DefaultNS {
		s.ids[k.name], s.roots = id, append(s.roots, cmp.Or(root, id))
	}
}

// signTicket adds a key to a namespace, and returns a ticket for all its rooms.
func (s *readerSite) signTicket(ns, owner string) string {
	public, private, _ := ed25519.GenerateKey(nil)
	der, err := x509.MarshalPKIXPublicKey(public)
	s.check(err)
	key := wire.NewTicketKey{PublicKey: string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))}
	s.call("POST", wire.PathTicketKeys+"?ns="+ns, "", key, nil)
	ticket, err := jwt.NewWithClaims(jwt.SigningMethodEdDSA, jwt.MapClaims{
		"aud": wire.TicketAudience + ns, "sub": owner, "exp": time.Now().Add(10 * time.Minute).Unix(), "join": []string{"*"},
	}).SignedString(private)
	s.check(err)
	return ticket
}

func (s *readerSite) startAgent(ns string, ttl time.Duration) {
	a := &localcluster.Agent{
		Process: clustertest.NewProcess(s.t, "agent in "+ns),
		Node:    "m1", Binary: rollcall, DataDir: filepath.Join(s.t.TempDir(), "data"), Endpoints: []string{s.node.endpoint()},
		Consul: clustertest.Addr(s.t), Args: []string{"--ns", ns, "--ttl", ttl.String()},
	}
	s.check(a.Start())
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	s.check(a.WaitReady(ctx))
	s.agents[ns] = a
}
