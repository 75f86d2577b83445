// Package config holds the settings of a node: their defaults, their validation, and the addresses
// and credentials that follow from them. It opens no port and writes no file.
package config

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/internal/incident/receivers"
	"github.com/rollcall/rollcall/internal/memory"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/internal/secret"
	"github.com/rollcall/rollcall/registry/expiry"
)

// Config is the configuration of one node. [Config.Settings] has a row for each field that
// operators can set, with its default and its valid range. A zero value takes the default.
type Config struct {
	NodeID  string // name of this node
	DataDir string // created if missing

	HTTPAddr   string // host:port to bind for clients
	RaftAddr   string // host:port to bind for other nodes
	GossipAddr string // host:port to bind for gossip, TCP and UDP
	// MonitorAddr is the host:port for probes and metrics; empty for none. The process binds it, since
	// it responds before and after the node runs.
	MonitorAddr string

	// Advertise is the host name or IP by which other nodes reach this one; the
	// ports are those that were bound. See AdvertisedHost if it is empty.
	Advertise string
	Join      []string // other nodes, as host or host:port of gossip; resolved again at every attempt

	// BootstrapExpect is how many new voters must see each other before they bootstrap a
	// cluster. It stays 0 if Join names other nodes: such a node only joins a cluster.
	BootstrapExpect int
	Edge            bool // this node never votes: it holds a replica, serves reads and forwards writes
	MaxVoters       int  // the largest number of voters

	// TimeoutMultiplier scales the timeouts of elections, see raftstore.ElectionTimeout. With
	// a higher value the leader may pause for longer, and a dead one is noticed later.
	TimeoutMultiplier float64
	// DeadNodeAfter is how long a voter must be silent for gossip and for Raft
	// before it is removed.
	DeadNodeAfter time.Duration
	// GrowAfter is how long two more nodes wait for their votes if the cluster has as many
	// voters as their BootstrapExpect. Until then they count as replacements.
	GrowAfter time.Duration
	// QuorumWait is how long a voter that is told to stop keeps serving while the quorum needs
	// it. The default is 0, because a script that stops the nodes in turn would wait for it.
	QuorumWait time.Duration
	// HoldRules keeps the rules level of the whole cluster from rising until an operator raises
	// it, so that an upgrade can be rolled back. Newer features stay off meanwhile.
	HoldRules bool

	AllowedHosts []string // names that Host headers may have, besides IPs, localhost and advertised names

	Security Security
	Rates    api.Rates
	Quotas   Quotas
	Owners   OwnerLimits

	DNS    DNS
	Consul Consul

	MinTTL, MaxTTL, DefaultTTL time.Duration // of leases
	MaxPingTTL                 time.Duration // of pinged leases, in place of MaxTTL
	MaxBody                    int64         // largest body of a request, in bytes

	CertificateAge time.Duration // how long end records are kept, in cluster time
	CertificateMax int           // how many end records are kept

	IncidentRetention time.Duration // how long ended incidents are kept

	// Notify has the receivers that hear of incidents. The leader uses its own, so all voters should
	// have the same.
	Notify       []receivers.Spec
	DashboardURL string // for the links in messages; if empty, the advertised address

	EventAge   time.Duration // how long events are kept, in cluster time
	EventMax   int           // how many events are kept
	EventBytes int64         // how many bytes of events are kept, in memory and on disk

	Mail Mail

	Backups Backups

	// ServiceMetrics is how many services, locks, and things in trouble each get series of their own in /metrics; -1 is none.
	ServiceMetrics int
	// MetricsNameAll lets /metrics name every thing in trouble, although those names may be ids or owners.
	MetricsNameAll bool

	// SnapshotBytes is how much log lies between two snapshots. With less, a restart
	// replays less log, and state.db is copied more often.
	SnapshotBytes int64

	MaxWatches  int // watches that this node serves at once
	MaxSessions int // WebSocket sessions that this node serves at once

	// Protection has a rule for each service or namespace whose leases are held
	// instead of ended when too many fall silent at once. The leader uses its
	// own rules, so all voters should have the same.
	Protection []expiry.Protection

	Dev  bool // the node belongs to rollcall dev
	Demo bool // the node belongs to rollcall dev --demo, whose controls the dashboard then shows

	// Throwaway marks a single node that lives for one test. It elects itself without waiting
	// for a timeout, and accepts writes on a disk that is nearly full.
	Throwaway bool

	// Memory is the memory limit of the process, from which the node derives the size of its state and
	// of its buffers. It is no setting: the program reads it from the cgroup or from GOMEMLIMIT.
	Memory memory.Limit

	Version    string
	Logger     *slog.Logger         // must not block; nothing is logged if nil
	LogDropped func() uint64        // counts the records that Logger has dropped; may be nil
	Registry   *prometheus.Registry // for metrics; a new one if nil
	// StartupHandler serves the HTTP port while node.OpenWhenResolved waits and loads; may be nil.
	StartupHandler http.Handler

	// Network and GossipTransport replace TCP and UDP in tests. HTTPListener
	// replaces the listener at HTTPAddr.
	Network         peer.Network
	GossipTransport memberlist.NodeAwareTransport
	HTTPListener    net.Listener
}

// Backups holds the settings of scheduled backups.
type Backups struct {
	Dir      string        // receives the files; if empty, the node makes no backups
	Interval time.Duration // between two backups
	Keep     int           // how many of its backups the node keeps
}

// Mail holds the limits of mailboxes. Ages count in cluster time.
type Mail struct {
	MaxMessage   int           // largest body of a message, in bytes
	Messages     int           // messages that may wait in one mailbox
	Bytes        int64         // size of the bodies that may wait in one mailbox
	TotalBytes   int64         // size of the bodies in all mailboxes
	MaxAttempts  int           // nacks after which a message becomes a dead letter; see mail.Limits
	TombstoneAge time.Duration // how long the id of an ended message is remembered
	Tombstones   int           // ids of ended messages that one mailbox remembers
	Dead         int           // dead letters of people and rooms that one mailbox keeps
	DeadAge      time.Duration // how long dead letters are kept
}

// Security holds the settings that secure a node. With none of them the node speaks plain
// text and admits every client of its own machine.
type Security struct {
	SecretFile string // holds the cluster's secrets; read at the start
	SecretMode string // permit, prefer or require
	// Insecure lets a node without a secret serve other machines. With a secret it has no effect.
	Insecure bool
	// AllowNoSecret lets a node without a secret open a data directory that ran under require.
	AllowNoSecret bool
	// TLSCert and TLSKey are PEM files with a certificate that the HTTP port serves where it matches.
	// Without a secret they encrypt that port, which still admits every client.
	TLSCert, TLSKey string
	AuditLog        string   // file to which audit records are appended; if empty, the node's log
	AllowedOrigins  []string // origins of other web pages that may use the API
}

// OwnerLimits holds the limits on what the tickets of one owner hold; -1 is no limit.
type OwnerLimits struct {
	Leases            int   // in the cluster
	Sessions, Watches int   // on this node
	MailBytes         int64 // in the cluster; see registry.LimitOwnerMail
}

// Quotas holds the limits of each namespace; 0 is no limit.
type Quotas struct {
	Leases    int   // live leases in the cluster
	MailBytes int64 // size of the messages and dead letters in the cluster
	Watches   int   // watches that this node serves at once

	Namespaces  int // ad hoc namespaces in the cluster; see registry.LimitNamespaces
	TenantShare int // percent; see api.Limits, also for the meaning of 0
}

// DNS holds the settings of the DNS server.
type DNS struct {
	Addr       string        // host:port to bind, UDP and TCP; if empty, no server
	Zone       string        // of the names
	TTL        time.Duration // of records
	Namespaces []string      // that are served; if empty, all, but a node with a secret must name them
	Unready    string        // omit or last: what becomes of draining and held instances
	UDPSize    int           // largest response over UDP, in bytes
	Recursors  []string      // resolve the host names in its records; if empty, clients do
}

// Consul holds the settings of the Consul API.
type Consul struct {
	Addr         string // host:port to bind; if empty, no server
	Datacenter   string // that it reports
	Namespace    string // whose leases it shows
	Node         string // the one catalog node that all instances are on
	ShortIndexes bool   // keeps its indexes below 10^14
}

// ErrInvalid is returned for an invalid configuration, joined with one error for each
// mistake.
var ErrInvalid = errors.New("configuration")

// Prepare fills in the defaults and validates the settings. It logs a warning for each value
// that is valid but probably not what was meant.
func (c *Config) Prepare() error {
	advertise := c.Advertise
	c.SetDefaults()
	if err := c.Validate(); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	c.warnOfAdvertised(advertise)
	c.warnOfLikelyMistakes()
	for _, mistake := range c.unusableEntries() {
		c.Logger.Warn("an entry of a setting has no effect", "error", mistake)
	}
	return nil
}

// SetDefaults fills in the default of each setting, and the fields that are no settings.
func (c *Config) SetDefaults() {
	for _, s := range c.Settings() {
		s.SetDefault()
	}
	c.Advertise, _ = splitAdvertised(c.Advertise)
	if c.BootstrapExpect == 0 && !c.joinsOthers() {
		c.BootstrapExpect = 1
	}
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

// Protection is one rule that holds leases when too many fall silent at once.
type Protection = expiry.Protection

// withRuleDefaults returns a copy of the rules with the defaults in place.
func withRuleDefaults(rules []expiry.Protection) []expiry.Protection {
	rules = slices.Clone(rules)
	for i := range rules {
		p := &rules[i]
		p.NS = cmp.Or(p.NS, wire.DefaultNS)
		p.MinPopulation = cmp.Or(p.MinPopulation, 10)
		p.MaxHold = cmp.Or(p.MaxHold, 2*time.Minute)
		p.Window = cmp.Or(p.Window, time.Minute)
	}
	return rules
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

// ServesTLS tells whether the HTTP port speaks TLS.
func (s *Security) ServesTLS() bool { return s.SecretFile != "" || s.TLSCert != "" }

// Required tells whether all ports refuse plain text and callers without credentials.
func (s *Security) Required() bool {
	mode, err := secret.ParseMode(s.SecretMode)
	return s.SecretFile != "" && err == nil && !mode.AcceptsPlain()
}
