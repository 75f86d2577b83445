package interop

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"
)

// nomad is the services and checks that Nomad wants on one machine. It sends the types of
// consul/api.
type nomad struct {
	*machine
	services map[string]api.AgentServiceRegistration
	checks   map[string]api.AgentCheckRegistration
}

// newNomad has the services of a server and a client. Both machines use the same IDs, and the checks go to
// the default bind address.
func newNomad(m *machine, a *app) *nomad {
	n := &nomad{m, map[string]api.AgentServiceRegistration{}, map[string]api.AgentCheckRegistration{}}
	bind := fmt.Sprint("0.0.0.0:", a.port)
	n.add("_nomad-server-tl5dgauqxnxsq7pgcvloyq7d6gf75mj7", "nomad", a, []string{"rpc"},
		api.AgentServiceCheck{Name: "Nomad Server RPC Check", TCP: bind, Interval: "10s", Timeout: "3s"})
	n.add("_nomad-client-rxajoy6bie7cqxttksivmlv2ucz7qxfl", "nomad-client", a, []string{"http"},
		api.AgentServiceCheck{Name: "Nomad Client HTTP Check", HTTP: "http://" + bind + "/v1/agent/health?type=client", Interval: "10s", Timeout: "5s"})
	return n
}

// add adds a service with one check. The checks of a task are also part of its registration.
func (n *nomad) add(id, name string, a *app, tags []string, c api.AgentServiceCheck) {
	checkID := fmt.Sprintf("_nomad-check-%.40x", id[len(id)-20:])
	service := api.AgentServiceRegistration{
		ID: id, Name: name, Tags: tags, Address: "127.0.0.1", Port: a.port, Meta: map[string]string{"external-source": "nomad"},
	}
	n.checks[checkID] = api.AgentCheckRegistration{ID: checkID, Name: c.Name, ServiceID: id, AgentServiceCheck: c}
	if isNomadTask(id) {
		c.CheckID = checkID
		service.Checks = api.AgentServiceChecks{&c}
	}
	n.services[id] = service
}

func (n *nomad) addTask(allocation string, a *app) (id string) {
	id = "_nomad-task-" + allocation + "-group-billing frontends-billing-http"
	n.add(id, "billing", a, nil, api.AgentServiceCheck{Name: `service: "billing" check`, HTTP: "http://" + a.addr + "/", Interval: "10s", Timeout: "2s"})
	return id
}

// addGRPCTask starts a task with a gRPC check. Nomad sends the slash even without a grpc_service.
func (n *nomad) addGRPCTask(t *testing.T, service string, useTLS bool) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); strings.HasSuffix(string(body), service) {
			w.Header().Set("Content-Type", "application/grpc")
			w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
			fmt.Fprint(w, "\x00\x00\x00\x00\x02\x08\x01") // SERVING
		}
	}))
	t.Cleanup(server.Close)
	if useTLS {
		server.EnableHTTP2 = true
		server.StartTLS()
	} else {
		server.Config.Protocols = new(http.Protocols)
		server.Config.Protocols.SetUnencryptedHTTP2(true)
		server.Start()
	}
	addr := server.Listener.Addr().(*net.TCPAddr)
	n.add("_nomad-task-7e2a91c4-5b0d-4f63-a8e7-3d1c6b9f4a03-server-ledger-grpc", "ledger", &app{port: addr.Port}, nil, api.AgentServiceCheck{
		Name: `service: "ledger" check`, GRPC: addr.String() + "/" + service, GRPCUseTLS: useTLS, TLSSkipVerify: useTLS, Interval: "5s", Timeout: "2s",
	})
}

func (n *nomad) forget(id string) {
	delete(n.services, id)
	maps.DeleteFunc(n.checks, func(_ string, c api.AgentCheckRegistration) bool { return c.ServiceID == id })
}

func isNomadTask(id string) bool { return strings.HasPrefix(id, "_nomad-task-") }

// sync does what Nomad does every 30 s: it removes the tasks that it does not know, and registers
// what is missing or differs. It fails the test unless that takes this many writes.
func (n *nomad) sync(t *testing.T, want int) {
	t.Helper()
	var writes []string
	write := func(path string, body any) {
		t.Helper()
		var text []byte
		if body != nil {
			var err error
			text, err = json.Marshal(body)
			check(t, err)
		}
		n.put(t, path, string(text))
		writes = append(writes, path+" "+string(text))
	}
	var services map[string]api.AgentService
	n.get(t, "/v1/agent/services", &services)
	for id := range services {
		if _, known := n.services[id]; !known && isNomadTask(id) {
			write("/v1/agent/service/deregister/"+id, nil)
		}
	}
	for id, wanted := range n.services {
		if found, ok := services[id]; !ok {
			write("/v1/agent/service/register", wanted)
		} else if !satisfiesNomad(found, wanted) {
			write("/v1/agent/service/register?replace-existing-checks=true", wanted)
		}
	}
	var checks map[string]api.AgentCheck
	n.get(t, "/v1/agent/checks", &checks)
	for id, found := range checks {
		if _, known := n.checks[id]; !known && isNomadTask(found.ServiceID) {
			write("/v1/agent/check/deregister/"+id, nil)
		}
	}
	for id, wanted := range n.checks {
		if _, ok := checks[id]; !ok {
			write("/v1/agent/check/register", wanted)
		}
	}
	if len(writes) != want {
		t.Fatalf("Nomad on %s made %d writes, want %d:\n%s", n.name, len(writes), want, strings.Join(writes, "\n"))
	}
}

// satisfiesNomad reports whether Nomad leaves a registration as it is.
func satisfiesNomad(found api.AgentService, wanted api.AgentServiceRegistration) bool {
	for _, added := range []string{"lan_ipv4", "wan_ipv4", "lan_ipv6", "wan_ipv6"} {
		delete(found.TaggedAddresses, added)
	}
	return found.Kind == "" && !found.EnableTagOverride && len(found.TaggedAddresses) == 0 &&
		found.Weights == api.AgentWeights{Passing: 1, Warning: 1} &&
		found.ID == wanted.ID && found.Service == wanted.Name && found.Address == wanted.Address && found.Port == wanted.Port &&
		maps.Equal(found.Meta, wanted.Meta) && slices.Equal(found.Tags, wanted.Tags)
}

func (s *site) replayNomad(t *testing.T) {
	s.checkNomadFingerprint(t)
	first, second := startApp(t), startApp(t)
	n1, n2 := newNomad(s.m1, first), newNomad(s.m2, second)
	n1.addTask("0b7c6a52-93c1-4c0e-8f0a-6f6d1c1e7a01", first)
	task := n2.addTask("d41f0e3b-27aa-49d5-b1c4-0c9b8e5d2f02", second)
	n1.addGRPCTask(t, "", false)
	n2.addGRPCTask(t, "ledger.v1.Ledger", true)
	n1.sync(t, 6) // four services, and the checks of the server and the client
	n2.sync(t, 6)
	for _, service := range []string{"nomad", "nomad-client", "billing", "ledger"} {
		s.m1.waitForNodes(t, "/v1/health/service/"+service+"?passing=1", "m1", "m2")
	}
	var checks map[string]api.AgentCheck // a deployment waits for these
	s.m2.get(t, "/v1/agent/checks", &checks)
	for id, wanted := range n2.checks {
		if got := checks[id]; got.Status != api.HealthPassing || got.ServiceID != wanted.ServiceID || got.Name != wanted.Name {
			t.Errorf("the check %s is %+v", id, got)
		}
	}

	// Neither sees the other's task, or a difference in its own.
	n1.sync(t, 0)
	n2.sync(t, 0)

	var datacenters []string // a client looks for servers
	s.m2.get(t, "/v1/catalog/datacenters", &datacenters)
	check(t, sameElements("datacenters", datacenters, []string{"dc1"}))
	retry(t, patience, func() error {
		var servers []api.CatalogService
		s.m2.get(t, "/v1/catalog/service/nomad?dc=dc1&near=_agent&stale=&tag=rpc&wait=2000ms", &servers)
		var addrs []string
		for _, server := range servers {
			addrs = append(addrs, fmt.Sprint(server.ServiceAddress, ":", server.ServicePort))
		}
		return sameElements("Nomad's servers", addrs, []string{first.addr, second.addr})
	})

	n2.forget(task)
	n2.sync(t, 1) // the check goes with its service
	s.m1.waitForNodes(t, "/v1/health/service/billing", "m1")
	for id := range n2.services { // Nomad stops on m2
		s.m2.put(t, "/v1/agent/service/deregister/"+id, "")
	}
	s.m1.waitForNodes(t, "/v1/health/service/nomad?passing=1", "m1")
	n1.sync(t, 0)
}

// nomadMinimum matches the versions from 1.8.0 on, without a suffix. On a machine with any other,
// Nomad places no job that has a service.
var nomadMinimum = regexp.MustCompile(`^(1\.([89]|\d\d+)|[2-9]\.\d+)\.\d+$`)

// checkNomadFingerprint checks the members of agent/self that Nomad reads, and their types.
func (s *site) checkNomadFingerprint(t *testing.T) {
	var self map[string]map[string]any
	s.m2.get(t, "/v1/agent/self", &self)
	config, debug := self["Config"], self["DebugConfig"]
	tags, _ := self["Member"]["Tags"].(map[string]any)
	got := fmt.Sprintf("%v %v %v %T %T %T %T %T %T", config["NodeName"], config["Datacenter"], config["Server"],
		config["Revision"], tags["segment"], tags["build"], debug["ConnectEnabled"], debug["GRPCPort"], debug["DNSPort"])
	if want := "m2 dc1 false string string string bool float64 float64"; got != want {
		t.Errorf("agent/self has %q, want %q", got, want)
	}
	if s.isConsul {
		return // conda-forge has 1.7.3, which is too old for Nomad
	}
	if version, _ := config["Version"].(string); !nomadMinimum.MatchString(version) {
		t.Errorf("agent/self has the version %q", version)
	}
	if _, ok := debug["DNSAddrs"].([]any); !ok {
		t.Errorf("agent/self has the DNS addresses %v", debug["DNSAddrs"])
	}
}
