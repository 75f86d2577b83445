package node

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/internal/fdlimit"
)

var (
	hostName = regexp.MustCompile(`^([\w-]+\.)*[\w-]+\.?$`)
	// placeholder matches what a shell, Kubernetes or a template should have replaced.
	placeholder = regexp.MustCompile(`\$[{(A-Za-z_]|\{\{`)
)

// checkHost returns why host is neither an IP address nor a host name, or nil.
func checkHost(host string) error {
	_, notIP := netip.ParseAddr(host)
	switch {
	case notIP == nil, hostName.MatchString(host):
		return nil
	case placeholder.MatchString(host):
		return errors.New("rollcall expands no variables or templates: write the value, or pass it as a flag or in the setting's ROLLCALL_ variable")
	case strings.Contains(host, "*"), strings.HasPrefix(host, "."):
		return errors.New("wildcards are not supported: write each name in full")
	}
	return errors.New("want a host name or an IP, for example n1.example")
}

// checkHostPort is checkHost for a host that may have a port.
func checkHostPort(addr string) error {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return checkHost(unbracket(addr))
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return errors.New("want a port from 1 to 65535 after the colon")
	}
	return checkHost(host)
}

// unbracket removes the brackets around an IPv6 address without a port.
func unbracket(addr string) string {
	if ip, err := netip.ParseAddr(strings.Trim(addr, "[]")); err == nil && ip.Is6() {
		return strings.Trim(addr, "[]")
	}
	return addr
}

// requireHost checks the host in the value of a setting. An empty host stands for a default.
func requireHost(setting, value, host string) error {
	if err := checkHost(host); host != "" && err != nil {
		return fmt.Errorf("%s %q: %w", setting, value, err)
	}
	return nil
}

// unusableEntries returns an error for each entry of a host list that can never work. A node
// still starts with them, since the other entries may be all that it needs.
func (c *Config) unusableEntries() (mistakes []error) {
	for _, entry := range c.Join {
		err := checkHostPort(entry)
		if strings.Contains(entry, "://") {
			err = fmt.Errorf("want a host, or a host and its gossip port as in n1:%d, not a URL", gossip.DefaultPort)
		}
		if err != nil && strings.TrimSpace(entry) != "" {
			mistakes = append(mistakes, fmt.Errorf("join %q: %w", entry, err))
		}
	}
	for _, entry := range c.AllowedHosts {
		host := entry
		if u, err := url.Parse(entry); err == nil && u.Host != "" && (u.Scheme == "http" || u.Scheme == "https") {
			host = u.Host
		}
		if err := checkHostPort(host); err != nil && strings.TrimSpace(entry) != "" {
			mistakes = append(mistakes, fmt.Errorf("allowed-hosts %q: %w", entry, err))
		}
	}
	return mistakes
}

// warnOfLikelyMistakes logs values that are valid, but probably not what was meant.
func (c *Config) warnOfLikelyMistakes() {
	for _, entry := range c.Join {
		if port := portOf(entry); port != "" && port != portOf(c.GossipAddr) && (port == portOf(c.HTTPAddr) || port == portOf(c.RaftAddr)) {
			c.Logger.Warn("--join needs the gossip port of the other node, and this looks like its HTTP or Raft port", "join", entry)
		}
	}
	if need := c.MaxSessions + c.MaxWatches; c.Quotas != (Quotas{}) && fdlimit.IsBelow(need) {
		c.Logger.Warn("one tenant can use up the file descriptors within its share: raise ulimit -n, or lower --max-sessions and --max-watches", "needed", need)
	}
	if placeholder.MatchString(c.DataDir) {
		c.Logger.Warn("rollcall expands no variables or templates, so the data directory has exactly this name", "data-dir", c.DataDir)
	}
}

// portOf returns the port of host:port, or "".
func portOf(addr string) string {
	_, port, _ := net.SplitHostPort(addr)
	return port
}
