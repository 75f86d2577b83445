package node

import (
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// loggedCluster is a cluster whose nodes write their warnings and errors to one log.
type loggedCluster struct {
	*cluster
	log logBuffer
}

// runLogged runs f with some latency between the peer ports, as in a real network. Gossip has none,
// because delayedGossip would drop the goodbye of a node that closes its port right after it.
func runLogged(t *testing.T, f func(c *loggedCluster)) {
	t.Helper()
	runInBubble(t, func(c *cluster) {
		c.peers.SetLatency(func(_, _ string) time.Duration { return 5 * time.Millisecond })
		f(&loggedCluster{cluster: c})
	})
}

func (c *loggedCluster) logger(name string) *slog.Logger {
	return slog.New(slog.NewTextHandler(&c.log, &slog.HandlerOptions{Level: slog.LevelWarn})).With("node", name)
}

func (c *loggedCluster) start(name string, cfg config.Config) {
	cfg.Logger = c.logger(name)
	c.startNodeAt(name, "10.0.0."+strings.TrimPrefix(name, "n"), cfg)
}

// startVoters starts nodes of a cluster of three, with a pause after each.
func (c *loggedCluster) startVoters(pause time.Duration, names ...string) {
	for _, name := range names {
		c.start(name, config.Config{BootstrapExpect: 3})
		sleep(pause)
	}
}

// stopNodes stops nodes gracefully. It signals one after the other with a pause, and waits for all.
func (c *loggedCluster) stopNodes(pause time.Duration, names ...string) {
	var stopping sync.WaitGroup
	for _, name := range names {
		r := c.nodes[name]
		delete(c.nodes, name)
		stopping.Go(func() { r.stopAndCheck(c.t) })
		sleep(pause)
	}
	stopping.Wait()
}

// takeWarnings returns the warnings and errors since the last call.
func (c *loggedCluster) takeWarnings() string {
	c.log.mu.Lock()
	defer c.log.mu.Unlock()
	defer c.log.buf.Reset()
	return c.log.buf.String()
}

func (c *loggedCluster) wantQuiet(during string) {
	c.t.Helper()
	if text := c.takeWarnings(); text != "" {
		c.t.Errorf("%s has logged:\n%s", during, text)
	}
}

// wantWarning fails unless a warning with this beginning is logged in time.
func (c *loggedCluster) wantWarning(within time.Duration, message string) {
	c.t.Helper()
	sleep(within)
	if text := c.takeWarnings(); !strings.Contains(text, `level=WARN msg="`+message) {
		c.t.Errorf("no warning %q within %v, only:\n%s", message, within, text)
	}
}

var threeVoters = []string{"n1", "n2", "n3"}

func TestASingleNodeStartsAndStopsQuietly(t *testing.T) {
	runLogged(t, func(c *loggedCluster) {
		for _, run := range []string{"the first run", "a run with data"} {
			c.start("n1", config.Config{BootstrapExpect: 1, Join: []string{}})
			c.awaitReady()
			c.stopNodes(0, "n1")
			c.wantQuiet(run)
		}
	})
}

func TestASlowStartIsNoStall(t *testing.T) {
	runLogged(t, func(c *loggedCluster) {
		c.start("n1", config.Config{BootstrapExpect: 3})
		stalling := c.nodes["n1"]
		sleep(time.Second)
		stalling.tick.close()
		sleep(2 * time.Second)
		stalling.tick.open()
		c.wantWarning(time.Second, "this process was not running")

		host := testHost(4) // not in n1's join list, or n2 would warn that n1 waits to be admitted
		n := c.openNode(host, config.Config{
			NodeID: "n2", DataDir: c.dataDir("n2"), Advertise: host, RaftAddr: host + ":7701", GossipAddr: host + ":7702",
			Network: c.peers.Host(host), GossipTransport: c.gossip.Transport(host + ":7702"), Logger: c.logger("n2"),
		}, options{freeSpace: stalling.diskSpace})
		sleep(2 * time.Second) // as if it loaded a large state
		time.AfterFunc(time.Second, n.Kill)
		if err := n.Run(c.t.Context()); err != nil {
			c.t.Error(err)
		}
		c.wantQuiet("the slow start")
	})
}

func TestAClusterStartsAndStopsQuietly(t *testing.T) {
	for _, pauses := range testenv.Sample(3, []struct{ start, stop time.Duration }{
		{0, 0},
		{300 * time.Millisecond, 5 * time.Millisecond},
		{2 * time.Second, 300 * time.Millisecond},
		{8 * time.Second, time.Second},
	}) {
		t.Run(pauses.start.String(), func(t *testing.T) {
			runLogged(t, func(c *loggedCluster) {
				for _, start := range []string{"the first start", "a start with data"} {
					c.startVoters(pauses.start, threeVoters...)
					c.awaitReady()
					c.grantLease(c.awaitLeader(), strings.ReplaceAll(start, " ", "-"), time.Minute)
					sleep(40 * time.Second)
					c.wantQuiet(start)

					c.stopNodes(pauses.stop, threeVoters...)
					c.wantQuiet("the stop")
				}
			})
		})
	}
}

func TestARollingRestartIsQuiet(t *testing.T) {
	for _, away := range testenv.Sample(2, []time.Duration{0, 2 * time.Second, 45 * time.Second}) {
		t.Run(away.String(), func(t *testing.T) {
			runLogged(t, func(c *loggedCluster) {
				c.startVoters(0, threeVoters...)
				c.awaitReady()
				sleep(time.Minute)

				for i, pick := range []func() *runningNode{c.anyFollower, c.awaitLeader, c.awaitLeader, c.anyFollower} {
					name := pick().name
					c.stopNodes(0, name)
					c.grantLease(c.awaitLeader(), testNodeID(i), time.Minute) // an entry that the node misses
					sleep(away)
					c.startVoters(0, name)
					c.awaitReady()
					c.wantQuiet("the restart of " + name)
				}

				sleep(90 * time.Second)
				c.wantQuiet("the time after the restarts")
			})
		})
	}
}

func TestEdgesAndSparesComeAndGoQuietly(t *testing.T) {
	runLogged(t, func(c *loggedCluster) {
		c.start("n4", config.Config{Edge: true})
		c.startVoters(0, "n1", "n2", "n3", "n5")
		c.awaitReady()
		sleep(35 * time.Second)
		c.wantQuiet("the start")

		for _, name := range []string{"n4", "n1", "n2", "n5"} {
			cfg := c.nodes[name].cfg
			c.stopNodes(0, name)
			sleep(2 * time.Second)
			c.start(name, config.Config{Edge: cfg.Edge, BootstrapExpect: cfg.BootstrapExpect})
			c.awaitReady()
			c.wantQuiet("the restart of " + name)
		}

		c.stopNodes(0, "n1", "n2", "n3", "n4", "n5")
		c.wantQuiet("the stop")
	})
}

// TestTroubleIsLoud: each case begins right after the start, when a node expects the most.
func TestTroubleIsLoud(t *testing.T) {
	const unreached = "failed to heartbeat to"
	for name, trouble := range map[string]func(c *loggedCluster){
		"a killed follower": func(c *loggedCluster) {
			c.killNode(c.anyFollower())
			c.wantWarning(7*time.Second, "failed to ")
		},
		"a killed leader": func(c *loggedCluster) {
			c.killNode(c.awaitLeader())
			c.wantWarning(7*time.Second, "failed to ")
		},
		"a partitioned leader": func(c *loggedCluster) {
			c.isolateNode(c.awaitLeader())
			c.wantWarning(10*time.Second, "failed to contact quorum")
		},
		"a node that does not return": func(c *loggedCluster) {
			c.stopNodes(0, c.anyFollower().name)
			c.wantWarning(65*time.Second, unreached)
		},
		"a crash soon after a restart": func(c *loggedCluster) {
			name := c.anyFollower().name
			c.stopNodes(0, name)
			sleep(2 * time.Second)
			c.startVoters(6*time.Second, name)
			c.wantQuiet("the restart")

			c.killNode(c.nodes[name])
			c.wantWarning(7*time.Second, unreached)
		},
		"no quorum after two stops": func(c *loggedCluster) {
			c.stopNodes(0, "n1", "n2")
			c.wantWarning(10*time.Second, "no leader is known")
		},
		"no quorum after a start": func(c *loggedCluster) {
			c.stopNodes(0, threeVoters...)
			c.startVoters(0, "n1")
			c.wantWarning(32*time.Second, "no leader is known")
		},
		"a voter that does not start": func(c *loggedCluster) {
			c.stopNodes(0, threeVoters...)
			c.startVoters(0, "n1", "n2")
			c.wantWarning(35*time.Second, unreached)
		},
		"an unreachable join address": func(c *loggedCluster) {
			c.start("n4", config.Config{Join: []string{"10.0.0.9:7702"}})
			c.wantWarning(32*time.Second, "this node belongs to no cluster yet")
		},
	} {
		t.Run(name, func(t *testing.T) {
			runLogged(t, func(c *loggedCluster) {
				c.startVoters(0, threeVoters...)
				c.awaitReady()
				c.wantQuiet("the start")
				trouble(c)
			})
		})
	}
}
