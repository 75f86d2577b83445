package interop

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

const consulTemplate = "github.com/hashicorp/consul-template@v0.41.1"

var (
	// securedLine matches the comment sign of a setting that a snippet needs with a secret.
	securedLine  = regexp.MustCompile(`(?m)^( *)#(\w)`)
	upstreamLine = regexp.MustCompile(`server (\S+);`)
)

// view is the servers of the service web that a client would use, sorted and joined by spaces.
type view struct {
	servers string
	since   time.Time
}

func (v view) String() string { return v.since.Format("15:04:05.000") + " {" + v.servers + "}" }

// client is a running program that follows the service web at one node.
type client struct {
	name string

	mu    sync.Mutex // protects views
	views []view     // every change, oldest first
}

func (c *client) recordView(servers []string) {
	slices.Sort(servers)
	next := view{strings.Join(servers, " "), time.Now()}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.views) == 0 || c.views[len(c.views)-1].servers != next.servers {
		c.views = append(c.views, next)
	}
}

// poll records what read returns, unless that is an error, until the test ends.
func (c *client) poll(t testing.TB, interval time.Duration, read func() ([]string, error)) {
	var reader sync.WaitGroup
	t.Cleanup(reader.Wait)
	reader.Go(func() {
		for ; t.Context().Err() == nil; time.Sleep(interval) {
			if servers, err := read(); err == nil {
				c.recordView(servers)
			}
		}
	})
}

func (c *client) history() []view {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.views)
}

// waitForServers returns the time since which the client has exactly these servers.
func (c *client) waitForServers(t testing.TB, servers string) (since time.Time) {
	t.Helper()
	retry(t, patience, func() error {
		views := c.history()
		if len(views) == 0 {
			return fmt.Errorf("%s has no configuration", c.name)
		}
		last := views[len(views)-1]
		if last.servers != servers {
			return fmt.Errorf("%s has the servers [%s], want [%s]", c.name, last.servers, servers)
		}
		since = last.since
		return nil
	})
	return since
}

// hasLost reports whether the client was without the app in any view from this one on.
func (c *client) hasLost(from int, a *app) bool {
	return slices.ContainsFunc(c.history()[from:], func(v view) bool { return !slices.Contains(strings.Fields(v.servers), a.addr) })
}

func (c *client) checkKept(t *testing.T, from int, a *app) {
	t.Helper()
	if c.hasLost(from, a) {
		t.Errorf("%s lost the healthy app %s: %v", c.name, a.addr, c.history()[from:])
	}
}

func (c *cluster) startClients(n *node) []*client {
	return []*client{
		c.startConsulTemplate(n),
		c.startTraefikSnippet(n, "traefik-consul.yml"),
		c.startTraefikSnippet(n, "traefik-http.yml"),
	}
}

// copySnippet copies a file of deploy/integrations into a new directory, and changes what its
// reader would: the address, and with a secret the lines that the file names.
func (c *cluster) copySnippet(n *node, name string) (dir string) {
	dir = c.t.TempDir()
	original := readFile(c.t, filepath.Join("../../../deploy/integrations", name))
	text := strings.NewReplacer("http://rollcall.example:7700", c.scheme+"://"+n.HTTP, "127.0.0.1:8500", n.consul).Replace(original)
	if text == original {
		c.t.Fatalf("%s has no address that the test can replace", name)
	}
	if c.secured {
		text = strings.ReplaceAll(securedLine.ReplaceAllString(text, "$1$2"), "READER_TOKEN", c.readerToken)
		check(c.t, os.WriteFile(filepath.Join(dir, "ca.pem"), []byte(c.local.CA), 0o600))
	}
	check(c.t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	return dir
}

func (c *cluster) startConsulTemplate(n *node) *client {
	const snippet = "consul-template.hcl"
	started := &client{name: snippet + " at " + n.ID}
	dir := c.copySnippet(n, snippet)
	clustertest.StartProcess(c.t, started.name, newCommand(dir, filepath.Join(programDir(c.t), "consul-template"), "-config", snippet))
	started.poll(c.t, 5*time.Millisecond, func() (servers []string, err error) {
		text, err := os.ReadFile(filepath.Join(dir, "upstream.conf"))
		for _, match := range upstreamLine.FindAllSubmatch(text, -1) {
			servers = append(servers, string(match[1]))
		}
		return servers, err
	})
	return started
}

// startTraefikSnippet runs Traefik without its throttle, so that it shows every change.
func (c *cluster) startTraefikSnippet(n *node, snippet string) *client {
	dir := c.copySnippet(n, snippet)
	providers := strings.ReplaceAll(readFile(c.t, filepath.Join(dir, snippet)), "  providersThrottleDuration: 1s\n", "") + "  providersThrottleDuration: 0\n"
	return &startTraefik(c.t, snippet+" at "+n.ID, dir, providers, 20*time.Millisecond).client
}
