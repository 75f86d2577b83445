//go:build linux

package proxytest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

const page = "docs/operating/proxies.md"

// Program says how to run one proxy with the blocks of the page.
type Program struct {
	Name    string
	Release string // the commit whose page has the blocks; "" for the working tree

	// Edits are pairs of a text and its replacement. They turn on the access log, among other things.
	Edits []string

	language string // of its blocks
	wrapper  string // what the package's own files provide around the global settings and the configuration
	args     []string

	// withToken and secured put a further block where its first line says.
	withToken, secured func(config, block string) string
}

// Programs returns nginx, HAProxy and Caddy, in that order.
func Programs() []Program {
	return []Program{nginx, haproxy, caddy}
}

var nginx = Program{
	Name:     "nginx",
	language: "nginx",
	wrapper:  "daemon off; user root; pid nginx.pid;\n%s\nhttp { error_log stderr; access_log /dev/stderr;\n%s\n}",
	args:     []string{"-e", "stderr", "-p", ".", "-c", "config"},
	withToken: func(config, block string) string {
		return before(config, "location / {", block)
	},
	secured: func(config, block string) string {
		config = before(config, "location / {", block)
		return strings.ReplaceAll(config, "proxy_pass http:", "proxy_pass https:")
	},
}

var haproxy = Program{
	Name:     "haproxy",
	Edits:    []string{"mode http", "mode http\nlog stderr format raw daemon\noption httplog"},
	language: "haproxy",
	wrapper:  "%s%s",
	args:     []string{"-f", "config"},
	withToken: func(config, block string) string {
		return before(config, "use_backend unready_nodes", block)
	},
	secured: func(config, block string) string {
		return before(config, "server n1", block)
	},
}

var caddy = Program{
	Name:     "caddy",
	Edits:    []string{"\tlog {", "admin off\nauto_https disable_redirects\nlog {", "\ttls /", "log {\noutput stdout\n}\ntls /"},
	language: "caddyfile",
	wrapper:  "%s%s",
	args:     []string{"run", "--adapter", "caddyfile", "--config", "config"},
	withToken: func(config, block string) string {
		config = before(config, "@evicts {\n\t\tmethod", block)
		return before(config, "lb_policy", "header_up -Authorization")
	},
	secured: func(config, block string) string {
		config = before(config, "dial_timeout", block)
		last := strings.LastIndex(config, "lb_policy")
		return config[:last] + "transport http {\n" + block + "}\n" + config[last:]
	},
}

// before returns config with text in front of each anchor.
func before(config, anchor, text string) string {
	if !strings.Contains(config, anchor) {
		panic(page + " lacks " + anchor)
	}
	return strings.ReplaceAll(config, anchor, "\n"+text+"\n"+anchor)
}

// ReadPage returns the page of a release, or of the working tree for "". root is the checkout.
func ReadPage(t testing.TB, root, release string) string {
	t.Helper()
	if release != "" {
		return clustertest.Output(t, exec.Command("git", "-C", root, "show", release+":"+page))
	}

	text, err := os.ReadFile(filepath.Join(root, page))
	check(t, err)
	return string(text)
}

// readConfig returns the configuration for an open or a secured cluster.
func (p Program) readConfig(t testing.TB, site Site) string {
	t.Helper()
	var blocks []string
	fenced := regexp.MustCompile("(?s)```" + p.language + "\n(.*?)```")
	for _, match := range fenced.FindAllStringSubmatch(ReadPage(t, site.Root, p.Release), -1) {
		blocks = append(blocks, match[1])
	}

	var global string
	if len(blocks) == 4 {
		global, blocks = blocks[0], blocks[1:]
	}
	if len(blocks) != 3 {
		t.Fatalf("%s has %d blocks for %s, want the configuration, a token and a secured cluster", page, len(blocks), p.Name)
	}

	config := strings.NewReplacer(p.Edits...).Replace(blocks[0])
	if site.ClusterCA != "" {
		config = p.secured(config, blocks[2])
	} else if site.Token != "" {
		config = p.withToken(config, blocks[1])
	}
	return fmt.Sprintf(p.wrapper, global, config)
}
