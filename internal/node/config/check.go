package config

import (
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/internal/backup"
	"github.com/rollcall/rollcall/internal/incident/notify"
	"github.com/rollcall/rollcall/internal/incident/receivers"
	"github.com/rollcall/rollcall/internal/lib/fdlimit"
	"github.com/rollcall/rollcall/internal/secret"
	"github.com/rollcall/rollcall/raftstore/datadir"
	"github.com/rollcall/rollcall/registry/expiry"
)

var (
	namePattern = regexp.MustCompile(`^[A-Za-z0-9._-]{1,64}$`)
	hostName    = regexp.MustCompile(`^([\w-]+\.)*[\w-]+\.?$`)
	// placeholder matches what a shell, Kubernetes or a template should have replaced.
	placeholder = regexp.MustCompile(`\$[{(A-Za-z_]|\{\{`)
)

// Check returns what node.Open would say against the settings, and the receivers and entries of lists
// that can never work. It logs the same warnings, opens no port and writes no file.
func Check(c Config) error {
	advertise := c.Advertise
	c.SetDefaults()
	c.warnOfAdvertised(advertise)
	c.warnOfLikelyMistakes()
	err := c.Validate()
	if err == nil {
		_, err = c.LoadCredentials(nil)
	}
	return errors.Join(append(c.unusableEntries(), receivers.CheckFilters(c.Notify), c.checkAuditPath(), err)...)
}

// CheckStart returns what node.Open would say against the settings. Unlike [Check] it accepts
// all that Open only warns of.
func CheckStart(c Config) error {
	c.SetDefaults()
	if err := c.Validate(); err != nil {
		return err
	}
	_, err := c.LoadCredentials(nil)
	return errors.Join(err, c.checkAuditPath())
}

// CheckValues is the part of [CheckStart] that reads no credentials, which may come from a pipe.
// Its error wraps [ErrInvalid].
func CheckValues(c Config) error {
	c.SetDefaults()
	if err := c.Validate(); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	return nil
}

// requiref returns nil if ok is true, else an error with that text.
func requiref(ok bool, format string, args ...any) error {
	if ok {
		return nil
	}
	return fmt.Errorf(format, args...)
}

// CheckListenAddr checks an address to listen on. An empty address turns its port off.
func CheckListenAddr(setting, addr string) error {
	if addr == "" {
		return nil
	}
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return fmt.Errorf("%s %q: want host:port, for example 127.0.0.1:7700: %w", setting, addr, err)
	}
	if _, err := net.LookupPort("tcp", port); err != nil {
		return fmt.Errorf("%s %q: %s is not a port: want 0 to 65535", setting, addr, port)
	}
	return requireHost(setting, addr, host)
}

// maxRules is the largest number of protection rules. The leader looks at all of
// them for every due lease of a protected namespace.
const maxRules = 100

func checkProtection(setting string, rules []expiry.Protection) error {
	mistakes := []error{requiref(len(rules) <= maxRules, "%s: %d rules; want at most %d", setting, len(rules), maxRules)}
	type scope struct{ ns, service string }
	seen := make(map[scope]bool)
	for i := range rules {
		p := &rules[i]
		at := scope{p.NS, p.Service}
		mistakes = append(mistakes, checkRule(p), requiref(!seen[at], "%s: there are two rules; remove one", describeRule(p)))
		seen[at] = true
	}
	return errors.Join(mistakes...)
}

func checkRule(p *expiry.Protection) error {
	name := describeRule(p)
	return errors.Join(
		requiref(namePattern.MatchString(p.NS), "%s: namespace: want [A-Za-z0-9._-]{1,64}", name),
		requiref(p.Service == "" || namePattern.MatchString(p.Service), "%s: service: want [A-Za-z0-9._-]{1,64}", name),
		requiref(p.Threshold > 0 && p.Threshold < 1, "%s: threshold %v: want a fraction between 0 and 1, such as 0.3", name, p.Threshold),
		requiref(p.MinPopulation >= 2, "%s: min_population %d: want at least 2", name, p.MinPopulation),
		requiref(p.MaxHold >= time.Second && p.MaxHold <= 24*time.Hour, "%s: max_hold %v: want 1s to 24h", name, p.MaxHold),
		requiref(p.Window >= time.Second && p.Window <= time.Hour, "%s: window %v: want 1s to 1h", name, p.Window),
		requiref(p.Rate >= 0 && p.Rate <= 100_000 && !math.IsNaN(p.Rate), "%s: rate %v: want 0 to 100,000 leases per second", name, p.Rate),
	)
}

// describeRule returns the name of a rule for errors.
func describeRule(p *expiry.Protection) string {
	if p.Service == "" {
		return fmt.Sprintf("protection of namespace %q", p.NS)
	}
	return fmt.Sprintf("protection of service %q in namespace %q", p.Service, p.NS)
}

// warnOfAdvertised logs what is wrong with an advertised address that can be used all the
// same.
func (c *Config) warnOfAdvertised(told string) {
	if _, port := splitAdvertised(told); port != "" {
		c.Logger.Warn("the port in --advertise is not used: this node announces the ports that it listens on", "advertise", told, "host", c.Advertise)
	}
	if c.Advertise == "" || isLoopback(c.Advertise) {
		return
	}
	for _, bound := range []struct{ setting, addr string }{{"raft-addr", c.RaftAddr}, {"gossip-addr", c.GossipAddr}} {
		if host, _, err := net.SplitHostPort(bound.addr); err == nil && isLoopback(host) {
			c.Logger.Warn("other machines cannot reach this port, although --advertise names this node to them: it listens on the loopback only",
				"setting", bound.setting, "address", bound.addr, "advertise", c.Advertise)
		}
	}
}

func checkNodeID(setting, id string) error {
	return requiref(namePattern.MatchString(id), "%[1]s %[2]q: want [A-Za-z0-9._-]{1,64}; set --%[1]s", setting, id)
}

func checkDataDir(setting, dir string) error {
	return requiref(dir != "", "%[1]s is not set: name a directory for this node's log and state with --%[1]s", setting)
}

func checkAdvertise(setting, host string) error { return requireHost(setting, host, host) }

func checkMaxVoters(setting string, n int) error {
	return requiref(n == 1 || n == 3 || n == 5, "%s %d: want 1, 3 or 5", setting, n)
}

func checkSnapshotBytes(setting string, n int64) error {
	const least, most int64 = 16 << 10, 1 << 40
	return requiref(n == 0 || n >= least && n <= most, "%s %d: want %d to %d, or 0 for 64 MiB", setting, n, least, most)
}

func checkSecretMode(_, mode string) error {
	_, err := secret.ParseMode(mode)
	return err
}

func checkOrigins(setting string, origins []string) error {
	var mistakes []error
	for _, origin := range origins {
		if err := api.CheckOrigin(origin); err != nil {
			mistakes = append(mistakes, fmt.Errorf("%s: %w", setting, err))
		}
	}
	return errors.Join(mistakes...)
}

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
	for _, warning := range receivers.Warnings(c.Notify) {
		c.Logger.With("part", "notify").Warn(warning)
	}
	for _, entry := range c.Join {
		if port := portOf(entry); port != "" && port != portOf(c.GossipAddr) && (port == portOf(c.HTTPAddr) || port == portOf(c.RaftAddr)) {
			c.Logger.Warn("--join needs the gossip port of the other node, and this looks like its HTTP or Raft port", "join", entry)
		}
	}
	if need := c.MaxSessions + c.MaxWatches; c.Quotas != (Quotas{}) && fdlimit.IsBelow(need) {
		c.Logger.Warn("one tenant can use up the file descriptors within its share: raise ulimit -n, or lower --max-sessions and --max-watches", "needed", need)
	} else if c.MaxSessions > api.DefaultSessions && fdlimit.IsBelow(need) {
		c.Logger.Warn("too few file descriptors for --max-sessions and --max-watches: raise ulimit -n (LimitNOFILE= in systemd)", "needed", need)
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

func checkNotify(setting string, specs []receivers.Spec) error {
	if _, err := receivers.Parse(specs); err != nil {
		return fmt.Errorf("%s: %w", setting, err)
	}
	return nil
}

func checkDashboardURL(setting, text string) error {
	if _, err := notify.ParseDashboard(text); err != nil && text != "" && text != noDashboard {
		return fmt.Errorf("%s: %w, or %s", setting, err, noDashboard)
	}
	return nil
}

// checkBackupDir refuses a backup directory that cannot serve its purpose.
func (c *Config) checkBackupDir() error {
	if c.Backups.Dir == "" || c.DataDir == "" {
		return nil
	}
	return backup.CheckLocation(c.Backups.Dir, c.DataDir)
}

// checkSecretIsKept refuses to serve the data of a secured node without a secret.
func (c *Config) checkSecretIsKept() error {
	if c.Security.SecretFile != "" || c.Security.AllowNoSecret {
		return nil
	}
	// A directory that cannot be read cannot be opened either, and is reported then.
	secured, _ := datadir.IsSecured(c.DataDir)
	return requiref(!secured, "the data in %s belongs to a secured cluster, but this node has no secret: name it with --secret-file, "+
		"or start once with --allow-no-secret to serve the data without tokens", c.DataDir)
}

// checkAuditPath finds a wrong path without creating the file. The data directory need not
// exist yet, because the node creates it first.
func (c *Config) checkAuditPath() error {
	path := c.Security.AuditLog
	if info, err := os.Stat(path); err == nil {
		return requiref(!info.IsDir(), "audit-log %s is a directory: name a file", path)
	}
	dir := filepath.Dir(path)
	_, err := os.Stat(dir)
	created := strings.HasPrefix(filepath.Clean(c.DataDir)+string(filepath.Separator), dir+string(filepath.Separator))
	return requiref(created || !errors.Is(err, os.ErrNotExist), "audit-log %s: create the directory %s", path, dir)
}
