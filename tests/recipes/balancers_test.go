//go:build deploy && linux

package recipes_test

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/rollcall/rollcall/internal/localcluster"
)

// A balancer is a load balancer that runs with its file from deploy/integrations.
type balancer struct {
	name, url string
	process   *localcluster.Process
}

var (
	nameServers = regexp.MustCompile(`(?m)(^ +nameserver \w+ (tcp@)?.*\n)+`)
	serverSlots = regexp.MustCompile(`server-template web \d+`)
	webService  = regexp.MustCompile(`web@\w+`)
)

// startHAProxy starts HAProxy with its file as it is.
func (m *machine) startHAProxy() balancer {
	return m.startHAProxyWith(readFile(m.site.T, "deploy/integrations/haproxy.cfg"))
}

// startHAProxyAt starts HAProxy for up to 100 instances, with an agent's DNS as its only name server.
func (m *machine) startHAProxyAt(agentDNS string) balancer {
	config := readFile(m.site.T, "deploy/integrations/haproxy.cfg")
	config = nameServers.ReplaceAllString(config, "    nameserver agent ${2}"+agentDNS+"\n")
	config = serverSlots.ReplaceAllString(config, "server-template web 100")
	return m.startHAProxyWith(strings.ReplaceAll(config, "service.rollcall", "service.consul"))
}

func (m *machine) startHAProxyWith(config string) balancer {
	process := m.start("haproxy", "haproxy -db -n 1000 -f "+writeFile(m.site.T, m.Dir, "haproxy.cfg", config))
	return balancer{"HAProxy", "http://" + m.Addr + ":8080", process}
}

// startTraefik starts Traefik with the HTTP provider, which polls the nodes, and the manual's routers.
func (m *machine) startTraefik(port int, changes ...string) balancer {
	return m.startTraefikWith(port, readFile(m.site.T, "deploy/integrations/traefik-http.yml", changes...), m.readRouters("http"))
}

// readTraefikAtAgent returns Traefik's configuration for the agent of its machine.
func (m *machine) readTraefikAtAgent(changes ...string) string {
	config := readFile(m.site.T, "deploy/integrations/traefik-consul.yml", changes...)
	return strings.ReplaceAll(config, "rollcall.example:8500", "127.0.0.1:8500")
}

// readRouters returns the manual's routers, for the service web of a provider.
func (m *machine) readRouters(provider string) string {
	return webService.ReplaceAllString(readFile(m.site.T, "deploy/integrations/traefik-routers.yml"), "web@"+provider)
}

func (m *machine) startTraefikWith(port int, config, routers string) balancer {
	// Without a certificate, Traefik generates an RSA key before it applies each change. On a busy machine, that outlasts a drain.
	m.site.run("cd " + m.Dir + "; openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=web -keyout web.key -out web.crt")
	routers += fmt.Sprintf("tls: {stores: {default: {defaultCertificate: {certFile: %s/web.crt, keyFile: %[1]s/web.key}}}}\n", m.Dir)

	config += "  file: {filename: " + writeFile(m.site.T, m.Dir, "routers.yml", routers) + "}\n"
	config += fmt.Sprintf("entryPoints: {web: {address: ':%d'}}\nglobal: {checkNewVersion: false}\n", port)
	process := m.start("traefik", "traefik --configfile "+writeFile(m.site.T, m.Dir, "traefik.yml", config))
	return balancer{"Traefik", fmt.Sprintf("http://%s:%d", m.Addr, port), process}
}

// startNginx starts nginx at a port of the machine, for instances that listen on another. It needs an agent beside it.
func (m *machine) startNginx(port, instancePort int, changes ...string) balancer {
	t := m.site.T
	server := readFile(t, "deploy/integrations/nginx.conf", append(changes, "listen 8080", fmt.Sprint("listen ", port), "$web:8081", fmt.Sprint("$web:", instancePort))...)
	config := fmt.Sprintf("daemon off; master_process off; pid %s/nginx.pid; error_log stderr; events {}\nhttp { access_log off;\n%s}\n", m.Dir, server)

	process := m.start("nginx", "nginx -e stderr -c "+writeFile(t, m.Dir, "nginx.conf", config))
	return balancer{"nginx", fmt.Sprintf("http://%s:%d", m.Addr, port), process}
}

// startBalancers starts an agent, HAProxy and Traefik on a new machine. With the port of the instances, it also starts nginx.
func (s *site) startBalancers(instancePort int) []balancer {
	m := s.newMachine()
	m.startAgent()

	// The recipes for servers set no tags.
	traefik := m.readTraefikAtAgent("exposedByDefault: false", "exposedByDefault: true")
	balancers := []balancer{m.startHAProxy(), m.startTraefikWith(8081, traefik, m.readRouters("consulcatalog"))}
	if instancePort == 0 {
		return balancers
	}
	return append(balancers, m.startNginx(8082, instancePort))
}
