package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/consul"
	"github.com/rollcall/rollcall/api/dns"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog/ownhost"
	"github.com/rollcall/rollcall/internal/lib/failing"
)

func (n *Node) openDNS() (err error) {
	if n.cfg.DNS.Addr == "" {
		return nil
	}
	c := n.cfg.DNSConfig()
	c.Node, c.Failing = n, &n.failing
	if n.cfg.Consul.Addr != "" {
		c.ConsulAPI = func() (netip.AddrPort, string) {
			bound, _ := netip.ParseAddrPort(n.consul.listener.Addr().String()) // as in boundPort
			return bound, n.cfg.Advertise
		}
	}
	if n.dns, err = dns.Listen(c); err != nil {
		return fmt.Errorf("%w; stop the process that uses it, or choose another --dns-addr", err)
	}
	n.log.Info("listening for DNS", "address", n.dns.Addr(), "zone", c.Zone)
	return nil
}

// consulPort is the port of the Consul API.
type consulPort struct {
	listener net.Listener
	http     *http.Server
}

var taskAgents = failing.Task{
	Name: "agents", Problem: "serves no agents", Cure: "correct the setting, and restart the node",
}

// openConsul prepares the Consul API, which agents use through the HTTP port, and opens its own
// port if it has one.
func (n *Node) openConsul() error {
	c := n.cfg.ConsulConfig()
	c.Node, c.Access, c.NoPort = n, n.api, n.cfg.Consul.Addr == ""
	c.Failing = &n.failing
	c.Host = n.cfg.LeaseHost(n.HTTPAddr(), n.opts.advertisedIP)
	if err := c.Validate(); err != nil && c.NoPort {
		n.failing.Report(taskAgents, err)
		n.log.Warn("this node serves no agents until its setting is corrected", "error", err)
		return nil
	}
	server, err := consul.New(c)
	if err != nil {
		return fmt.Errorf("prepare the Consul API: %w", err)
	}
	n.consulAPI = server
	if n.api.ServeAgents(server); c.NoPort {
		return nil
	}
	listener, err := net.Listen("tcp", n.cfg.Consul.Addr)
	if err != nil {
		return fmt.Errorf("listen for the Consul API on %s: %w; stop the process that uses it, or choose another --consul-addr", n.cfg.Consul.Addr, err)
	}
	n.consul = &consulPort{
		listener: n.api.IntegrationListener(listener, n.credentials.ListenerConfig()),
		http:     n.api.IntegrationServer(server),
	}
	names := ownhost.Names{Datacenter: c.Datacenter, Namespace: c.Namespace, Node: c.NodeName, Advertised: func() string { return n.cfg.Advertise }}
	if n.dns != nil {
		names.Zone = n.cfg.DNS.Zone
	}
	n.consul.http.Handler = names.Admit(n.consul.http.Handler)
	n.log.Info("listening for the Consul API", "address", listener.Addr().String())
	return nil
}

// describeNode adds the ports that were bound, the failing tasks, and whether this is a demo.
func (n *Node) describeNode(info *wire.NodeInfo) {
	info.Demo, info.Failing = n.cfg.Demo, describeFailing(n.failing.List())
	info.Impaired = describeFailing(n.failing.ListMinor())
	if n.dns != nil {
		info.DNS = &wire.DNSInfo{Port: boundPort(n.dns.Addr()), Zone: strings.TrimSuffix(n.cfg.DNS.Zone, ".") + "."}
	}
	if n.consul != nil {
		info.Consul = &wire.ConsulInfo{Port: boundPort(n.consul.listener.Addr().String())}
	}
}

// describeFailing returns the background tasks that keep failing, or nil.
func describeFailing(list []failing.Failure) *[]wire.FailingTask {
	var tasks []wire.FailingTask
	for _, f := range list {
		tasks = append(tasks, wire.FailingTask{
			Task: f.Name, Subject: f.Subject, Problem: f.Problem, Cause: f.Cause, Cure: f.Cure, SinceMS: time.Since(f.First).Milliseconds(),
		})
	}
	if tasks == nil {
		return nil
	}
	return &tasks
}

func boundPort(address string) int {
	bound, _ := netip.ParseAddrPort(address) // a listener has an IP address and a port
	return int(bound.Port())
}

// serveDNS answers queries until the node stops.
func (n *Node) serveDNS() {
	if n.dns != nil {
		n.dns.Run(n.ctx)
	}
}

// serveConsul answers requests until the port is shut down, and then releases the blocking
// queries.
func (n *Node) serveConsul() {
	if n.consul == nil {
		if n.consulAPI != nil {
			n.consulAPI.Run(n.ctx)
		}
		return
	}
	ctx, cancel := context.WithCancel(n.ctx)
	var running sync.WaitGroup
	running.Go(func() { n.consulAPI.Run(ctx) })
	if err := n.consul.http.Serve(n.consul.listener); !errors.Is(err, http.ErrServerClosed) {
		n.stopWithError(fmt.Errorf("serve the Consul API: %w", err))
	}
	cancel()
	running.Wait()
}

// finishRequests stops accepting requests on both HTTP ports, and waits for those that have begun.
func (n *Node) finishRequests(ctx context.Context) error {
	if n.consul == nil {
		return n.http.Shutdown(ctx)
	}
	return errors.Join(n.consul.http.Shutdown(ctx), n.http.Shutdown(ctx))
}

// closeIntegrations closes the ports of DNS and of the Consul API, whether they were served or not.
func (n *Node) closeIntegrations() {
	if n.consul != nil {
		_ = n.consul.http.Close()
		n.consul.listener.Close()
	}
	if n.dns != nil {
		n.dns.Close()
	}
}
