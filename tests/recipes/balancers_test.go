//go:build deploy && linux

package recipes_test

import "fmt"

// A balancer is a load balancer that runs with its file from deploy/integrations.
type balancer struct{ name, url string }

// startHAProxy starts HAProxy, after replacing pairs of old and new text in its file.
func (m *machine) startHAProxy(changes ...string) balancer {
	config := writeFile(m.site.T, m.Dir, "haproxy.cfg", readFile(m.site.T, "deploy/integrations/haproxy.cfg", changes...))
	m.start("haproxy", "haproxy -db -n 1000 -f "+config)
	return balancer{"HAProxy", "http://" + m.Addr + ":8080"}
}

// startHAProxyAt starts HAProxy with the changes that the manual names for an agent's DNS.
func (m *machine) startHAProxyAt(agentDNS string) balancer {
	return m.startHAProxy("10.0.0.1:8600", agentDNS, "nameserver n2", "#", "nameserver n3", "#", "service.rollcall", "service.consul")
}

// startTraefik starts Traefik with the HTTP provider and the manual's routers, at a port of the machine.
func (m *machine) startTraefik(port int, changes ...string) balancer {
	t := m.site.T
	routers := writeFile(t, m.Dir, "routers.yml", readFile(t, "deploy/integrations/traefik-routers.yml"))
	config := readFile(t, "deploy/integrations/traefik-http.yml", changes...) + fmt.Sprintf(
		"  file: {filename: %s}\nentryPoints: {web: {address: ':%d'}}\nglobal: {checkNewVersion: false}\n", routers, port)

	m.start("traefik", "traefik --configfile "+writeFile(t, m.Dir, "traefik.yml", config))
	return balancer{"Traefik", fmt.Sprintf("http://%s:%d", m.Addr, port)}
}

// startNginx starts nginx at a port of the machine, for instances that listen on another. It needs an agent beside it.
func (m *machine) startNginx(port, instancePort int, changes ...string) balancer {
	t := m.site.T
	server := readFile(t, "deploy/integrations/nginx.conf", append(changes, "listen 8080", fmt.Sprint("listen ", port), "$web:8081", fmt.Sprint("$web:", instancePort))...)
	config := fmt.Sprintf("daemon off; master_process off; pid %s/nginx.pid; error_log stderr; events {}\nhttp { access_log off;\n%s}\n", m.Dir, server)

	m.start("nginx", "nginx -e stderr -c "+writeFile(t, m.Dir, "nginx.conf", config))
	return balancer{"nginx", fmt.Sprintf("http://%s:%d", m.Addr, port)}
}

// startBalancers starts HAProxy and Traefik on a new machine. With the port of the instances, it also starts nginx.
func (s *site) startBalancers(instancePort int) []balancer {
	m := s.newMachine()
	balancers := []balancer{m.startHAProxy("10.0.0.", subnet), m.startTraefik(8081)}
	if instancePort == 0 {
		return balancers
	}

	m.startAgent()
	return append(balancers, m.startNginx(8082, instancePort))
}

func (m *machine) startAgent() {
	m.start("agent", "rollcall agent --dns-addr 127.0.0.1:8600 --data-dir "+m.Dir+"/agent")
}
