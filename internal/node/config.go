package node

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/go-sockaddr"
	"github.com/hashicorp/memberlist"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/registry"
)

// Config is the configuration of one node. Zero values take the defaults that stand
// at the end of the comments of the fields.
type Config struct {
	NodeID  string // name of this node, [A-Za-z0-9._-]{1,64}; the host name
	DataDir string // created if missing; required

	HTTPAddr   string // host:port to bind for clients; 127.0.0.1:7700
	RaftAddr   string // host:port to bind for other nodes; 127.0.0.1:7701
	GossipAddr string // host:port to bind for gossip, TCP and UDP; 127.0.0.1:7702

	// Advertise is the host name or IP by which other nodes reach this one; the
	// ports are those that were bound. The default is the bound address, or the
	// first private IP if the bound address is unspecified, such as 0.0.0.0.
	Advertise string
	Join      []string // other nodes, as host or host:port of gossip; resolved again at every attempt

	// BootstrapExpect is how many new voters must see each other before they
	// found a cluster; 1, or 0 if Join names other nodes: such a node only joins a cluster.
	BootstrapExpect int
	Edge            bool // this node never votes: it holds a replica, serves reads and forwards writes
	MaxVoters       int  // the largest number of voters: 1, 3 or 5; 5

	// TimeoutMultiplier is a factor for Raft's heartbeat and election time-outs of
	// 300 ms; 1. Raise it on slow networks. A dead leader is then noticed later.
	TimeoutMultiplier float64
	// DeadNodeAfter is how long a voter must be silent for gossip and for Raft
	// before it is removed; 1 h.
	DeadNodeAfter time.Duration

	AllowedHosts []string // names that Host headers may have, besides IPs, localhost and advertised names

	Security Security
	Rates    api.Rates
	Quotas   Quotas

	DNS    DNS
	Consul Consul

	MinTTL, MaxTTL, DefaultTTL time.Duration // of leases; 500 ms, 24 h, 10 s
	MaxBody                    int64         // largest body of a request, in bytes; 1 MiB

	CertificateAge time.Duration // how long certificates are kept, in cluster time; 24 h
	CertificateMax int           // how many certificates are kept; 100,000

	EventAge   time.Duration // how long events are kept, in cluster time; 24 h
	EventMax   int           // how many events are kept; 100,000
	EventBytes int64         // how many bytes of events are kept, in memory and on disk; 64 MiB

	Mail Mail

	// SnapshotBytes is how much log lies between two snapshots; 64 MiB. With less,
	// a restart replays less log, and state.db is copied more often.
	SnapshotBytes int64

	MaxWatches  int // watches that this node serves at once; 20,000
	MaxSessions int // WebSocket sessions that this node serves at once; 20,000

	// Protection has a rule for each service or namespace whose leases are held
	// instead of ended when too many fall silent at once; none. The leader uses its
	// own rules, so all voters should have the same.
	Protection []registry.Protection

	Demo bool // the node belongs to rollcall dev --demo, whose controls the dashboard then shows

	Version    string
	Logger     *slog.Logger         // must not block; nothing is logged if nil
	LogDropped func() uint64        // counts the records that Logger has dropped; may be nil
	Registry   *prometheus.Registry // for metrics; a new one if nil

	// Network and GossipTransport replace TCP and UDP in tests. HTTPListener
	// replaces the listener at HTTPAddr.
	Network         peer.Network
	GossipTransport memberlist.NodeAwareTransport
	HTTPListener    net.Listener

	advertisedIP string // the address of Advertise, if OpenWhenResolved has looked it up

	// Only tests set these.
	calm       int                                   // factor for the periods of a node's background work, so that hours of virtual time take less work; 1
	beforeTick func()                                // called before each tick of the judge, which it may block
	faults     faults                                // planted bugs
	freeSpace  func() (free, size uint64, err error) // replaces what the file system says of the disk
}

// Mail holds the limits of mailboxes. Ages count in cluster time.
type Mail struct {
	MaxMessage   int           // largest body of a message, in bytes; 64 KiB
	Messages     int           // messages that may wait in one mailbox; 10,000
	Bytes        int64         // size of the bodies that may wait in one mailbox; 16 MiB
	TotalBytes   int64         // size of the bodies in all mailboxes; 4 GiB
	MaxAttempts  int           // nacks after which a message becomes a dead letter; 5
	TombstoneAge time.Duration // how long the id of an ended message is remembered; 24 h
	Tombstones   int           // ids of ended messages that one mailbox remembers; 10,000
	Dead         int           // dead letters that one mailbox keeps; 1,000
	DeadAge      time.Duration // how long dead letters are kept; 7 days
}

// ErrConfig is returned for an invalid configuration, joined with one error for each
// mistake.
var ErrConfig = errors.New("configuration")

var nodeName = regexp.MustCompile(`^[A-Za-z0-9._-]{1,64}$`)

// DefaultConfig returns a configuration with all defaults.
func DefaultConfig() Config {
	var c Config
	c.withDefaults()
	return c
}

func (c *Config) withDefaults() {
	if c.NodeID == "" {
		c.NodeID, _ = os.Hostname()
	}
	c.Join, c.AllowedHosts = splitHosts(c.Join), splitHosts(c.AllowedHosts)
	c.Advertise, _ = splitAdvertised(c.Advertise)
	setDefault(&c.HTTPAddr, "127.0.0.1:7700")
	setDefault(&c.RaftAddr, "127.0.0.1:7701")
	setDefault(&c.GossipAddr, "127.0.0.1:7702")
	if !c.joinsOthers() {
		setDefaultNumber(&c.BootstrapExpect, 1)
	}
	setDefaultNumber(&c.MaxVoters, 5)
	setDefaultNumber(&c.TimeoutMultiplier, 1)
	setDefaultNumber(&c.DeadNodeAfter, time.Hour)
	setDefaultNumber(&c.calm, 1)
	if c.beforeTick == nil {
		c.beforeTick = func() {}
	}
	setDefaultNumber(&c.MinTTL, wire.MinTTL)
	setDefaultNumber(&c.MaxTTL, wire.MaxTTL)
	setDefaultNumber(&c.DefaultTTL, wire.DefaultTTL)
	setDefaultNumber(&c.MaxBody, int64(wire.MaxBody))
	kept := registry.DefaultRetention()
	setDefaultNumber(&c.CertificateAge, time.Duration(kept.CertificateMS)*time.Millisecond)
	setDefaultNumber(&c.CertificateMax, int(kept.CertificateMax))
	setDefaultNumber(&c.EventAge, time.Duration(kept.EventMS)*time.Millisecond)
	setDefaultNumber(&c.EventMax, int(kept.EventMax))
	setDefaultNumber(&c.EventBytes, int64(kept.EventBytes))
	setDefaultNumber(&c.MaxWatches, api.DefaultWatches)
	setDefaultNumber(&c.MaxSessions, api.DefaultSessions)
	setDefaultNumber(&c.Rates.Refusals, api.DefaultRefusalRate)
	setDefaultNumber(&c.Rates.Unfinished, api.DefaultUnfinished)
	c.Security.AllowedOrigins = splitHosts(c.Security.AllowedOrigins)
	c.withIntegrationDefaults()
	c.Mail.withDefaults(kept.Mail)
	c.Protection = withRuleDefaults(c.Protection)
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.LogDropped == nil {
		c.LogDropped = func() uint64 { return 0 }
	}
	if c.Registry == nil {
		c.Registry = prometheus.NewRegistry()
	}
	if c.Network == nil {
		c.Network = peer.TCP{}
	}
}

// joinsOthers says whether Join names another node than this one. A single node may name
// itself, as it would in a cluster.
func (c *Config) joinsOthers() bool {
	_, port, _ := net.SplitHostPort(c.GossipAddr)
	own := []string{c.GossipAddr}
	for _, host := range []string{c.Advertise, c.NodeID, "localhost", "127.0.0.1", "::1"} {
		own = append(own, net.JoinHostPort(host, port))
	}
	return slices.ContainsFunc(c.Join, func(addr string) bool {
		if _, _, err := net.SplitHostPort(addr); err != nil {
			addr = net.JoinHostPort(strings.Trim(addr, "[]"), strconv.Itoa(gossip.DefaultPort))
		}
		return !slices.Contains(own, addr)
	})
}

func (m *Mail) withDefaults(d registry.MailLimits) {
	setDefaultNumber(&m.MaxMessage, wire.MaxMessage)
	setDefaultNumber(&m.Messages, int(d.Messages))
	setDefaultNumber(&m.Bytes, int64(d.Bytes))
	setDefaultNumber(&m.TotalBytes, int64(d.TotalBytes))
	setDefaultNumber(&m.MaxAttempts, int(d.MaxAttempts))
	setDefaultNumber(&m.TombstoneAge, time.Duration(d.TombstoneMS)*time.Millisecond)
	setDefaultNumber(&m.Tombstones, int(d.Tombstones))
	setDefaultNumber(&m.Dead, int(d.Dead))
	setDefaultNumber(&m.DeadAge, time.Duration(d.DeadMS)*time.Millisecond)
}

func setDefault(p *string, value string) {
	if *p == "" {
		*p = value
	}
}

func setDefaultNumber[N int | int64 | float64 | time.Duration](p *N, value N) {
	if *p == 0 {
		*p = value
	}
}

// CheckConfig returns what [Open] would say against the settings, and the entries of lists
// that can never work. It logs the same warnings, opens no port and writes no file.
func CheckConfig(c Config) error {
	advertise := c.Advertise
	c.withDefaults()
	c.warnOfAdvertised(advertise)
	c.warnOfLikelyMistakes()
	err := c.validate()
	if err == nil {
		_, err = c.loadCredentials()
	}
	return errors.Join(append(c.unusableEntries(), c.checkAuditPath(), err)...)
}

func (c *Config) validate() error {
	return errors.Join(
		requiref(nodeName.MatchString(c.NodeID), "node-id %q: want [A-Za-z0-9._-]{1,64}; set --node-id", c.NodeID),
		requiref(c.DataDir != "", "data-dir is not set: name a directory for this node's log and state with --data-dir"),
		requireHostPort("http-addr", c.HTTPAddr),
		requireHostPort("raft-addr", c.RaftAddr),
		requireHostPort("gossip-addr", c.GossipAddr),
		requireHost("advertise", c.Advertise, c.Advertise),
		requiref(c.BootstrapExpect >= 0 && c.BootstrapExpect <= 5, "bootstrap-expect %d: want 1 to 5", c.BootstrapExpect),
		requiref(c.MaxVoters == 1 || c.MaxVoters == 3 || c.MaxVoters == 5, "max-voters %d: want 1, 3 or 5", c.MaxVoters),
		requiref(c.BootstrapExpect <= c.MaxVoters, "bootstrap-expect %d is more than max-voters %d", c.BootstrapExpect, c.MaxVoters),
		requiref(c.TimeoutMultiplier >= 0.5 && c.TimeoutMultiplier <= 50, "raft-multiplier %v: want 0.5 to 50", c.TimeoutMultiplier),
		requiref(c.MinTTL >= 100*time.Millisecond && c.MinTTL <= c.DefaultTTL && c.DefaultTTL <= c.MaxTTL && c.MaxTTL <= 1000*time.Hour,
			"TTL bounds: want 100ms <= min-ttl %v <= default-ttl %v <= max-ttl %v <= 1000h", c.MinTTL, c.DefaultTTL, c.MaxTTL),
		requiref(c.MaxBody >= 1024 && c.MaxBody <= 64<<20, "max-body %d: want 1024 to 67108864 bytes", c.MaxBody),
		requiref(c.CertificateAge >= time.Minute, "certificate-age %v: want at least 1m", c.CertificateAge),
		requiref(c.CertificateMax >= 1 && c.CertificateMax <= 100_000_000, "certificate-max %d: want 1 to 100,000,000", c.CertificateMax),
		requiref(c.EventAge >= time.Minute, "event-age %v: want at least 1m", c.EventAge),
		requiref(c.EventMax >= 1 && c.EventMax <= 100_000_000, "event-max %d: want 1 to 100,000,000", c.EventMax),
		requiref(c.EventBytes >= 1<<20, "event-bytes %d: want at least 1048576", c.EventBytes),
		requiref(c.SnapshotBytes == 0 || c.SnapshotBytes >= 16<<10 && c.SnapshotBytes <= 1<<40, "snapshot-bytes %d: want 16384 to %d, or 0 for 64 MiB", c.SnapshotBytes, int64(1)<<40),
		requiref(c.MaxWatches >= 1 && c.MaxWatches <= 1_000_000, "max-watches %d: want 1 to 1,000,000", c.MaxWatches),
		requiref(c.MaxSessions >= 1 && c.MaxSessions <= 1_000_000, "max-sessions %d: want 1 to 1,000,000", c.MaxSessions),
		c.Mail.validate(),
		c.validateSecurity(),
		c.validateIntegrations(),
		checkProtection(c.Protection),
	)
}

func (m *Mail) validate() error {
	return errors.Join(
		requiref(m.MaxMessage >= 1 && m.MaxMessage <= 1<<20, "max-message %d: want 1 to 1048576 bytes", m.MaxMessage),
		requiref(m.Messages >= 1 && m.Messages <= 10_000_000, "mailbox-messages %d: want 1 to 10,000,000", m.Messages),
		requiref(m.Bytes >= int64(m.MaxMessage), "mailbox-bytes %d: want at least max-message %d", m.Bytes, m.MaxMessage),
		requiref(m.TotalBytes >= m.Bytes, "mail-bytes %d: want at least mailbox-bytes %d", m.TotalBytes, m.Bytes),
		requiref(m.MaxAttempts >= 1 && m.MaxAttempts <= 1000, "max-attempts %d: want 1 to 1000", m.MaxAttempts),
		requiref(m.TombstoneAge >= time.Minute, "tombstone-age %v: want at least 1m", m.TombstoneAge),
		requiref(m.Tombstones >= 1 && m.Tombstones <= 10_000_000, "tombstone-max %d: want 1 to 10,000,000", m.Tombstones),
		requiref(m.Dead >= 1 && m.Dead <= 10_000_000, "dead-letter-max %d: want 1 to 10,000,000", m.Dead),
		requiref(m.DeadAge >= time.Minute, "dead-letter-age %v: want at least 1m", m.DeadAge),
	)
}

// requiref returns nil if ok is true, else an error with that text.
func requiref(ok bool, format string, args ...any) error {
	if ok {
		return nil
	}
	return fmt.Errorf(format, args...)
}

func requireHostPort(setting, addr string) error {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return fmt.Errorf("%s %q: want host:port, for example 127.0.0.1:7700: %w", setting, addr, err)
	}
	if _, err := net.LookupPort("tcp", port); err != nil {
		return fmt.Errorf("%s %q: %s is no port: want 0 to 65535", setting, addr, port)
	}
	return requireHost(setting, addr, host)
}

// Protection is one rule that holds leases when too many fall silent at once.
type Protection = registry.Protection

// maxRules is the largest number of protection rules. The judge looks at all of
// them for every due lease of a protected namespace.
const maxRules = 100

// withRuleDefaults returns rules with the defaults in place: the default
// namespace, a population of 10, holds of at most 2 min, a window of 1 min.
func withRuleDefaults(rules []registry.Protection) []registry.Protection {
	rules = slices.Clone(rules)
	for i := range rules {
		p := &rules[i]
		setDefault(&p.NS, wire.DefaultNS)
		setDefaultNumber(&p.MinPopulation, 10)
		setDefaultNumber(&p.MaxHold, 2*time.Minute)
		setDefaultNumber(&p.Window, time.Minute)
	}
	return rules
}

var scopeName = regexp.MustCompile(`^[A-Za-z0-9._-]{1,64}$`)

func checkProtection(rules []registry.Protection) error {
	mistakes := []error{requiref(len(rules) <= maxRules, "protection: %d rules; want at most %d", len(rules), maxRules)}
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

func checkRule(p *registry.Protection) error {
	name := describeRule(p)
	return errors.Join(
		requiref(scopeName.MatchString(p.NS), "%s: namespace: want [A-Za-z0-9._-]{1,64}", name),
		requiref(p.Service == "" || scopeName.MatchString(p.Service), "%s: service: want [A-Za-z0-9._-]{1,64}", name),
		requiref(p.Threshold > 0 && p.Threshold < 1, "%s: threshold %v: want a fraction between 0 and 1, such as 0.3", name, p.Threshold),
		requiref(p.MinPopulation >= 2, "%s: min_population %d: want at least 2", name, p.MinPopulation),
		requiref(p.MaxHold >= time.Second && p.MaxHold <= 24*time.Hour, "%s: max_hold %v: want 1s to 24h", name, p.MaxHold),
		requiref(p.Window >= time.Second && p.Window <= time.Hour, "%s: window %v: want 1s to 1h", name, p.Window),
		requiref(p.Rate >= 0 && p.Rate <= 100_000 && !math.IsNaN(p.Rate), "%s: rate %v: want 0 to 100,000 leases a second", name, p.Rate),
	)
}

// describeRule returns the name of a rule for errors.
func describeRule(p *registry.Protection) string {
	if p.Service == "" {
		return fmt.Sprintf("protection of namespace %q", p.NS)
	}
	return fmt.Sprintf("protection of service %q in namespace %q", p.Service, p.NS)
}

// retention returns how much history every replica keeps while this node leads.
func (c *Config) retention() registry.Retention {
	m := &c.Mail
	return registry.Retention{
		CertificateMS:  uint64(c.CertificateAge.Milliseconds()),
		CertificateMax: uint32(c.CertificateMax),
		EventMS:        uint64(c.EventAge.Milliseconds()),
		EventMax:       uint32(c.EventMax),
		EventBytes:     uint64(c.EventBytes),
		Mail: registry.MailLimits{
			Messages:    uint32(m.Messages),
			Bytes:       uint64(m.Bytes),
			TotalBytes:  uint64(m.TotalBytes),
			MaxAttempts: uint32(m.MaxAttempts),
			TombstoneMS: uint64(m.TombstoneAge.Milliseconds()),
			Tombstones:  uint32(m.Tombstones),
			Dead:        uint32(m.Dead),
			DeadMS:      uint64(m.DeadAge.Milliseconds()),
		},
	}
}

// splitHosts returns the hosts of a list, whose elements may have spaces around and between
// them: "n1, n2" is split at the comma only.
func splitHosts(list []string) []string {
	var hosts []string
	for _, element := range list {
		for host := range strings.FieldsSeq(element) {
			hosts = append(hosts, unbracket(host))
		}
	}
	if len(hosts) == 0 && len(list) > 0 {
		return list // it names nobody, which is not the same as no list
	}
	return hosts
}

// splitAdvertised returns the host of an advertised address, which may have brackets and a
// port. An address that stands for all addresses, such as 0.0.0.0, reaches nobody: the host
// is then empty, as if none was set.
func splitAdvertised(addr string) (host, port string) {
	addr = strings.TrimSpace(addr)
	host, port, err := net.SplitHostPort(addr)
	if _, notNumber := strconv.ParseUint(port, 10, 16); err != nil || port != "" && notNumber != nil {
		host, port = addr, ""
		if inner, ok := strings.CutPrefix(addr, "["); ok {
			host = strings.TrimSuffix(inner, "]")
		}
	}
	if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
		host = ""
	}
	return host, port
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

func isLoopback(host string) bool {
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}

// advertisedHost returns the host by which other nodes reach this one.
func advertisedHost(configured, bound string) (string, error) {
	if configured != "" {
		return configured, nil
	}
	host, _, err := net.SplitHostPort(bound)
	if err != nil {
		return "", fmt.Errorf("split bound address: %w", err)
	}
	ip := net.ParseIP(host)
	if host != "" && (ip == nil || !ip.IsUnspecified()) {
		return host, nil
	}
	private, err := sockaddr.GetPrivateIP()
	if err != nil || private == "" {
		return "", fmt.Errorf("no private address found for %s: name the address by which other nodes reach this one with --advertise", bound)
	}
	return private, nil
}

// withPort joins the advertised host with the port that was bound.
func withPort(host, bound string) string {
	_, port, err := net.SplitHostPort(bound)
	if err != nil {
		return host
	}
	return net.JoinHostPort(host, port)
}
