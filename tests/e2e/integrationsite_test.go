//go:build e2e && clients

package e2e_test

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// siteName is the host name that has the addresses of all nodes, as in the snippets.
const siteName = "rollcall.example"

// site is the set-up of docs/guides/integrations.md: three nodes with the same ports at different
// loopback addresses, instances of the service web, and the files of the clients.
type site struct {
	cluster
	t                    *testing.T
	dir                  string // the clients' working directory
	httpPort, consulPort string
	proxy                string   // the address of HAProxy
	instances            sync.Map // from the port of an instance to its id
}

// newSite prepares the nodes without starting them.
func newSite(t *testing.T) *site {
	t.Helper()
	needs(t, "prometheus", "promtool", "vmagent", "dig", "haproxy", "unshare", "mount")
	port := clustertest.Port(t)
	s := &site{
		cluster: newCluster(t, 3, 3), t: t, dir: t.TempDir(),
		httpPort: strconv.Itoa(port), consulPort: strconv.Itoa(clustertest.Port(t)), proxy: clustertest.Addr(t),
	}
	for i, p := range s.cluster {
		// resolv.conf cannot name a port, so the addresses keep the tests apart on port 53.
		p.http = fmt.Sprintf("127.%d.%d.%d:%d", port>>8, port&0xff, i+1, port)
		p.args = append(p.args, "--allowed-hosts", siteName, "--dns-addr", p.host()+":53", "--consul-addr", s.consulAddr(p))
		p.insecure = true // has no effect once a test adds a secret
	}
	return s
}

func (p *process) host() string {
	host, _, _ := net.SplitHostPort(p.http)
	return host
}

func (s *site) consulAddr(p *process) string { return p.host() + ":" + s.consulPort }

// startNodes starts the nodes that do not run, and waits until all are ready.
func (s *site) startNodes() {
	s.t.Helper()
	for _, p := range s.cluster {
		if !p.running() {
			p.start()
		}
	}
	s.awaitReady(s.t, 30*time.Second)
}

// writeResolverFiles writes the clients' hosts and resolv.conf, with the nodes in this order.
func (s *site) writeResolverFiles(nodes ...*process) {
	hosts, resolvers := "127.0.0.1 localhost", "options timeout:1"
	for _, p := range nodes {
		hosts += "\n" + p.host() + " " + siteName
		resolvers += "\nnameserver " + p.host()
	}
	s.writeFile("hosts", hosts)
	s.writeFile("resolv.conf", resolvers)
}

func (s *site) writeFile(name, text string) { writePrivateFile(s.t, filepath.Join(s.dir, name), text) }

// copySnippet gives the clients a file of deploy/integrations with the addresses of this
// site, and returns its text.
func (s *site) copySnippet(name string) string {
	s.t.Helper()
	snippet, err := os.ReadFile(filepath.Join(repository, "deploy/integrations", name))
	if err != nil {
		s.t.Fatal(err)
	}
	text := strings.NewReplacer(
		"7700", s.httpPort, "8500", s.consulPort, "8600", "53", ":8080", s.proxy,
	).Replace(string(snippet))
	s.writeFile(name, text)
	return text
}

// isolate prepares a program that resolves names by the site's files alone. They are mounted
// in a private namespace, so the machine's files stay as they are.
func (s *site) isolate(program ...string) *exec.Cmd {
	const script = `mount -n --bind hosts /etc/hosts; mount -n --bind resolv.conf /etc/resolv.conf; exec "$@"`
	args := append([]string{"--mount", "--propagation", "private", "sh", "-ec", script, "sh"}, program...)
	cmd := exec.CommandContext(s.t.Context(), "unshare", args...)
	cmd.Dir = s.dir
	// RESOLV_MULTI lets glibc return all addresses of a name in hosts.
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "RESOLV_MULTI=on"}
	return cmd
}

// startDaemon runs a program until the test ends.
func (s *site) startDaemon(program ...string) {
	s.t.Helper()
	if err := clustertest.NewProcess(s.t, program[0]).Start(s.isolate(program...)); err != nil {
		s.t.Fatal(err)
	}
}

// addInstance starts and registers an instance of web, and returns its epoch. The instance
// outlives its lease, so that a client can learn of the end from rollcall only.
func (s *site) addInstance(id string, ttl time.Duration) uint64 {
	s.t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Instance", id)
	}))
	s.t.Cleanup(server.Close)
	port := server.Listener.Addr().(*net.TCPAddr).Port
	s.instances.Store(strconv.Itoa(port), id)
	g, a := registerAt(s.endpoints(), id, wire.Registration{Service: "web", Address: "127.0.0.1", Port: port, TTLMS: ttl.Milliseconds()})
	if !a.ok() {
		s.t.Fatalf("register %s: %s", id, a)
	}
	return g.Epoch
}

// instanceAt returns the id of the instance at a port or host:port, or else its argument.
func (s *site) instanceAt(addr string) string {
	if id, ok := s.instances.Load(addr[strings.LastIndex(addr, ":")+1:]); ok {
		return id.(string)
	}
	return addr
}
