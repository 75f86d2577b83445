package link

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/internal/agent/failover"
	"github.com/rollcall/rollcall/internal/node/config"
)

// These tests run a Link over package failover, as rollcall agent does.

const packagedTTL = 5 * time.Second

// detours changes where the connections of agents lead.
type detours struct {
	to     sync.Map // by host: another host, or "" to refuse
	dialed sync.Map // the hosts that agents have asked for
}

// detoured is a connection that shows the address which was dialed, as one through a relay does.
type detoured struct {
	net.Conn
	dialed net.Addr
}

func (d detoured) RemoteAddr() net.Addr { return d.dialed }

// connect starts an agent with one --addr.
func (d *detours) connect(a *agent, addr string) *agent {
	network := a.c.peers.Host(a.host)
	transport := &http.Transport{DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
		host, port, _ := net.SplitHostPort(addr)
		d.dialed.Store(host, true)
		if to, ok := d.to.Load(host); to == "" {
			return nil, errors.New("connection refused")
		} else if ok {
			host = to.(string)
		}
		conn, err := network.Dial(ctx, net.JoinHostPort(host, port))
		if err != nil {
			return nil, err
		}
		return detoured{conn, net.TCPAddrFromAddrPort(netip.MustParseAddrPort(addr))}, nil
	}}
	config := clientsdk.Config{Endpoints: []string{addr}, Transport: proxy{a, transport}}
	a.config.TTL = packagedTTL
	servers := failover.New(failover.Config{Client: config, Dir: a.config.Dir, TTL: a.config.TTL, Logger: a.config.Logger})
	config.WrapTransport = servers.Wrap
	config.Logger = slog.New(slog.DiscardHandler)
	a.config.Client = must(clientsdk.New(config))
	a.c.t.Cleanup(func() { a.config.Client.Close(); servers.Close(); transport.CloseIdleConnections() })
	a.Link = must(New(a.config))
	return a.run(func(ctx context.Context) {
		var running sync.WaitGroup
		defer running.Wait()
		running.Go(func() { servers.Run(ctx) })
		a.Follow(ctx, a.apply)
	})
}

// redirect breaks an agent's connections to a host, and leads new ones elsewhere.
func (d *detours) redirect(a *agent, host, to string) {
	d.to.Store(host, to)
	a.c.peers.Reset(a.host, host)
}

// isolate makes a node silent for all others.
func (c *cluster) isolate(host string, agents ...*agent) (heal func()) {
	others := slices.DeleteFunc(append([]string{"10.0.9.9"}, c.hosts...), func(h string) bool { return h == host })
	for _, a := range agents {
		others = append(others, a.host)
	}
	for _, other := range others {
		c.peers.Cut(host, other)
	}
	return func() {
		for _, other := range others {
			c.peers.Heal(host, other)
		}
	}
}

// hostOf returns the host of a node with this role, once there are three voters.
func (c *cluster) hostOf(role string) (host string) {
	sleep(10 * time.Second)
	for _, n := range must(admin.New(c.admin).Cluster(c.t.Context())).Nodes {
		if n.Role == role {
			host, _, _ = net.SplitHostPort(n.HTTPAddr)
		}
	}
	return host
}

func isCheck(r request) bool { return r.path == wire.PathCatalogServers }

func TestServicesSurviveTheLossOfTheOnlyAddress(t *testing.T) {
	for _, role := range []string{"leader", "voter"} {
		for _, fault := range []string{"kill", "hang", "cut from its peers"} {
			t.Run(role+" "+fault, func(t *testing.T) {
				inCluster(t, 3, config.Config{}, func(t *testing.T, c *cluster) {
					var d detours
					var agents []*agent
					host, epochs := c.hostOf(role), map[string]uint64{}
					for i := range 8 { // the fault meets every phase of the heartbeats
						name := fmt.Sprint("m", i)
						agents = append(agents, d.connect(c.newAgent(name, "web"), host).awaitReady(time.Second))
						epochs["web@"+name] = c.epoch("web@" + name)
						sleep(packagedTTL / 3 / 8)
					}
					sleep(packagedTTL)
					cut := agents
					if fault == "cut from its peers" {
						cut = nil
					}
					heal := c.isolate(host, cut...)
					for _, a := range agents {
						if fault == "kill" {
							d.redirect(a, host, "")
						}
					}
					sleep(time.Minute)
					heal()
					d.to.Clear()
					sleep(time.Minute)
					for id, epoch := range epochs {
						if got := c.epoch(id); got != epoch {
							t.Errorf("%s has expired", id)
						}
					}
					for _, a := range agents {
						a.sent(anyRequest)
					}
					sleep(packagedTTL)
					for _, a := range agents {
						if log := a.logged(); strings.Count(log, "uses another server") != 1 || strings.Count(log, "uses --addr again") != 1 {
							t.Errorf("want one line for each switch:\n%s", log)
						}
						if sent := a.sent(func(r request) bool { return r.host != host }); len(sent) > 0 {
							t.Errorf("the agent has not returned: %v", sent)
						}
					}
				})
			})
		}
	}
}

func TestErrorNamesTheServerThatWasTried(t *testing.T) {
	inCluster(t, 3, config.Config{}, func(t *testing.T, c *cluster) {
		var d detours
		own := c.hostOf("voter")
		a := d.connect(c.newAgent("a", "web"), own).awaitReady(time.Second)
		sleep(time.Second)
		d.redirect(a, own, "")
		sleep(time.Minute)

		for _, host := range c.hosts {
			d.redirect(a, host, "")
		}
		if _, err := admin.New(a.config.Client).Cluster(t.Context()); err == nil || !strings.Contains(err.Error(), ":7700 in its place: ") {
			t.Errorf("got %v", err)
		}
	})
}

// serveOtherCluster starts a node of another cluster, and counts the requests other than checks.
func (c *cluster) serveOtherCluster(host string) *atomic.Int32 {
	var used atomic.Int32
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != wire.PathCatalogServers {
			used.Add(1)
		}
		w.Header().Set(wire.HeaderLeader, "x1")
		_ = json.NewEncoder(w).Encode(wire.CatalogServers{ClusterID: "other"})
	})}
	listener := must(c.peers.Host(host).Listen(host + ":7700"))
	go func() { _ = server.Serve(listener) }()
	c.t.Cleanup(func() { server.Close() })
	return &used
}

func TestAgentAvoidsAddressesThatAnotherClusterHasTaken(t *testing.T) {
	inCluster(t, 3, config.Config{}, func(t *testing.T, c *cluster) {
		var d detours
		sleep(10 * time.Second)
		used := c.serveOtherCluster("10.0.5.5")
		a := d.connect(c.newAgent("a", "web"), c.hosts[0]).awaitReady(time.Second)
		epoch := c.epoch("web@a")
		sleep(time.Second)
		d.redirect(a, c.hosts[1], "10.0.5.5")
		d.redirect(a, c.hosts[0], "")
		sleep(packagedTTL)
		d.redirect(a, c.hosts[0], "10.0.5.5")
		sleep(time.Minute)
		a.kill()
		a = d.connect(a.successor("web"), c.hosts[0]).awaitReady(2 * time.Second)
		sleep(time.Minute)
		if c.epoch("web@a") != epoch || used.Load() > 0 {
			t.Errorf("web has expired, or the other cluster got %d requests", used.Load())
		}

		t.Log("the agent follows --addr once its own cluster is gone")
		d.redirect(a, c.hosts[2], "")
		eventually(t, packagedTTL, "a request to the other cluster", func() bool { return used.Load() > 0 })
	})
}

func TestAgentForgetsTheServersWhenItsAddressesChange(t *testing.T) {
	inCluster(t, 3, config.Config{}, func(t *testing.T, c *cluster) {
		var d detours
		sleep(10 * time.Second)
		a := d.connect(c.newAgent("a"), c.hosts[0]).awaitReady(time.Second)
		sleep(time.Second)
		a.stop()
		a = d.connect(a.successor(), "10.0.5.5")
		sleep(time.Minute)
		if sent := a.sent(func(r request) bool { return r.host != "10.0.5.5" }); len(sent) > 0 {
			t.Errorf("the agent sends %v", sent)
		}
	})
}

func TestAgentLearnsNothingBehindAProxy(t *testing.T) {
	inCluster(t, 3, config.Config{}, func(t *testing.T, c *cluster) {
		const proxy = "10.0.5.5"
		var d detours
		sleep(10 * time.Second)
		d.to.Store(proxy, c.hosts[0])
		a := d.connect(c.newAgent("a", "web"), proxy).awaitReady(time.Second)
		sleep(time.Minute)

		d.to.Store(proxy, "")
		c.peers.Reset(a.host, c.hosts[0])
		sleep(time.Minute)
		d.dialed.Range(func(host, _ any) bool {
			if host != proxy {
				t.Errorf("the agent dials %s, want only the proxy", host)
			}
			return true
		})
	})
}

func TestChecksAreFewWhileIdleAndWithoutALeader(t *testing.T) {
	inCluster(t, 3, config.Config{}, func(t *testing.T, c *cluster) {
		var d detours
		sleep(10 * time.Second)
		a := d.connect(c.newAgent("a", "web"), c.hosts[0]).awaitReady(time.Second)
		sleep(time.Minute)
		if n := len(a.sent(isCheck)); n > 6 {
			t.Errorf("%d checks in an idle minute", n)
		}
		heal0, heal1 := c.isolate(c.hosts[0]), c.isolate(c.hosts[1])
		sleep(time.Minute)
		if n := len(a.sent(isCheck)); n > 3*60 {
			t.Errorf("%d checks in a minute without a leader", n)
		}
		heal1()
		defer heal0()
		epoch := uint64(0)
		eventually(t, time.Minute, "a leader", func() bool {
			l, err := c.admin.Lease(t.Context(), "web@a", clientsdk.Linearizable)
			if err == nil {
				epoch = l.Epoch
			}
			return err == nil
		})
		sleep(3 * packagedTTL)
		if c.epoch("web@a") != epoch || c.state("web@a") != "alive" {
			t.Error("web has expired after the outage")
		}
	})
}
