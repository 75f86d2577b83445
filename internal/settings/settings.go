// Package settings reads the settings of a server from flags, environment variables and a
// YAML file, and prints them for --check-config.
package settings

import (
	"io"
	"log/slog"
	"net"
	"os"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/flagparse"
	"github.com/rollcall/rollcall/internal/node"
)

// Server holds the settings of a node, which are the flags of rollcall
// server and rollcall dev. The node itself checks their values.
type Server struct {
	file      string
	Node      node.Config
	DebugAddr string // on which Go profiles are served; empty: not served
	logLevel  string
	logFormat string
}

// newSettingFlags returns the flags of all settings.
func newSettingFlags() *pflag.FlagSet {
	cmd := &cobra.Command{}
	new(Server).AddFlags(cmd)
	return cmd.Flags()
}

func (s *Server) AddFlags(cmd *cobra.Command) {
	f, c, d := cmd.Flags(), &s.Node, node.DefaultConfig()
	f.StringVar(&s.file, "config", os.Getenv("ROLLCALL_CONFIG"), "YAML file with these settings (ROLLCALL_CONFIG)")
	f.StringVar(&c.NodeID, "node-id", d.NodeID, "name of this node, unique in the cluster, [A-Za-z0-9._-]{1,64}")
	f.StringVar(&c.DataDir, "data-dir", "", "directory where this node keeps its log and state; created if missing")
	f.StringVar(&c.HTTPAddr, "http-addr", d.HTTPAddr, "address on which clients reach this node over HTTP")
	f.StringVar(&c.RaftAddr, "raft-addr", d.RaftAddr, "address on which other nodes reach this node for Raft")
	f.StringVar(&c.GossipAddr, "gossip-addr", d.GossipAddr, "address for gossip with other nodes, TCP and UDP")
	f.StringVar(&c.Advertise, "advertise", "", "host name or IP by which other nodes reach this node (default: the bound address, or the first private IP)")
	f.StringSliceVar(&c.Join, "join", nil, "other nodes to contact by gossip, as host or host:port, separated by commas or spaces; may include this node; resolved again at every attempt")
	f.IntVar(&c.BootstrapExpect, "bootstrap-expect", 0, "how many new nodes must see each other before they found a cluster (default 1; with --join a node that is not told founds none and only joins)")
	f.BoolVar(&c.Edge, "edge", false, "run as an edge: keep a replica, answer reads and forward writes, but never vote")
	f.IntVar(&c.MaxVoters, "max-voters", d.MaxVoters, "the largest number of voters: 1, 3 or 5")
	f.Float64Var(&c.TimeoutMultiplier, "raft-multiplier", d.TimeoutMultiplier, "factor for Raft's time-outs of 300ms; raise it on slow networks")
	f.DurationVar(&c.DeadNodeAfter, "dead-node-after", d.DeadNodeAfter, "remove a voter that has been silent for this long")
	f.StringSliceVar(&c.AllowedHosts, "allowed-hosts", nil, "host names that clients may use, besides IPs, localhost and the advertised names")
	f.DurationVar(&c.MinTTL, "min-ttl", d.MinTTL, "shortest TTL that a client may ask for")
	f.DurationVar(&c.MaxTTL, "max-ttl", d.MaxTTL, "longest TTL that a client may ask for")
	f.DurationVar(&c.DefaultTTL, "default-ttl", d.DefaultTTL, "TTL of a lease whose registration has no TTL")
	f.Int64Var(&c.MaxBody, "max-body", d.MaxBody, "largest body of a request, in bytes")
	f.DurationVar(&c.CertificateAge, "certificate-age", d.CertificateAge, "how long to keep certificates, which say why a lease ended")
	f.IntVar(&c.CertificateMax, "certificate-max", d.CertificateMax, "how many certificates to keep")
	f.DurationVar(&c.EventAge, "event-age", d.EventAge, "how long to keep events, for watches that resume and for histories")
	f.IntVar(&c.EventMax, "event-max", d.EventMax, "how many events to keep")
	f.Int64Var(&c.EventBytes, "event-bytes", d.EventBytes, "how many bytes of events to keep, in memory and on disk")
	f.Int64Var(&c.SnapshotBytes, "snapshot-bytes", 0, "bytes of Raft log between two snapshots; 0 means 64 MiB")
	f.IntVar(&c.MaxWatches, "max-watches", d.MaxWatches, "largest number of watches that this node serves at once")
	f.IntVar(&c.MaxSessions, "max-sessions", d.MaxSessions, "largest number of WebSocket sessions that this node serves at once")
	addMailFlags(f, &c.Mail, &d.Mail)
	addSecurityFlags(f, c, &d)
	addIntegrationFlags(f, c, &d)
	f.Var(ruleList{&c.Protection}, "protection", "rule that holds the leases of a service or namespace instead of ending them when too many fall silent at once, "+
		"such as namespace=default,service=web,threshold=0.3,min_population=20,max_hold=2m,rate=5; may be repeated")
	f.StringVar(&s.DebugAddr, "debug-addr", "", "loopback address on which to serve Go profiles, under /debug/pprof; not served unless set")
	f.StringVar(&s.logLevel, "log-level", "info", "least level that is logged: debug, info, warn or error")
	f.StringVar(&s.logFormat, "log-format", "text", "format of the log: text or json")
	cmd.PreRunE = func(*cobra.Command, []string) error { return apply(f, s.file) }
}

func addMailFlags(f *pflag.FlagSet, m, d *node.Mail) {
	f.IntVar(&m.MaxMessage, "max-message", d.MaxMessage, "largest body of a message, in bytes")
	f.IntVar(&m.Messages, "mailbox-messages", d.Messages, "largest number of messages waiting in a mailbox")
	f.Int64Var(&m.Bytes, "mailbox-bytes", d.Bytes, "largest total size of the messages waiting in a mailbox, in bytes")
	f.Int64Var(&m.TotalBytes, "mail-bytes", d.TotalBytes, "largest total size of the messages in all mailboxes, in bytes")
	f.IntVar(&m.MaxAttempts, "max-attempts", d.MaxAttempts, "after how many nacks a message becomes a dead letter")
	f.DurationVar(&m.TombstoneAge, "tombstone-age", d.TombstoneAge, "how long to remember the id of a message that has ended, so that sending it again has no effect")
	f.IntVar(&m.Tombstones, "tombstone-max", d.Tombstones, "how many ids of ended messages each mailbox remembers")
	f.IntVar(&m.Dead, "dead-letter-max", d.Dead, "how many dead letters each mailbox keeps; older ones are dropped")
	f.DurationVar(&m.DeadAge, "dead-letter-age", d.DeadAge, "how long to keep dead letters")
}

func addSecurityFlags(f *pflag.FlagSet, c, d *node.Config) {
	s := &c.Security
	f.StringVar(&s.SecretFile, "secret-file", "", "file with the cluster's secret, from rollcall secret new; turns on encryption and tokens")
	f.StringVar(&s.SecretMode, "secret-mode", "", "permit, prefer or require: the steps by which a running cluster is secured (default require, with a secret)")
	f.BoolVar(&s.AllowNoSecret, "allow-no-secret", false, "start without a secret although the data directory has run under --secret-mode require; needed once")
	f.StringVar(&s.TLSCert, "tls-cert", "", "PEM file with your own certificate for the HTTP port; read again when it changes")
	f.StringVar(&s.TLSKey, "tls-key", "", "PEM file with the key of --tls-cert")
	f.StringVar(&s.AuditLog, "audit-log", "", "file to which audit records are appended as JSON lines (default: the log, with a secret)")
	f.StringSliceVar(&s.AllowedOrigins, "allowed-origins", nil, "origins of other web pages that may use the API, such as https://app.example.com")
	f.Float64Var(&c.Rates.Requests, "token-rate", 0, "requests a second that one token may send to this node, heartbeats not counted; 0 means no limit")
	f.Float64Var(&c.Rates.Renewals, "token-renewal-rate", 0, "heartbeats a second that one token may send to this node; 0 means no limit")
	f.Float64Var(&c.Rates.Refusals, "refusal-rate", d.Rates.Refusals, "unknown tokens a second that one address may send before they get 429; -1 means no limit")
	f.IntVar(&c.Rates.Unfinished, "max-unfinished", d.Rates.Unfinished, "connections of one address that may stall before their first request; -1 means no limit")
	f.IntVar(&c.Quotas.Leases, "namespace-leases", 0, "largest number of leases in one namespace; 0 means no limit")
	f.Int64Var(&c.Quotas.MailBytes, "namespace-mail-bytes", 0, "largest total size of the messages of one namespace, in bytes; 0 means no limit")
	f.IntVar(&c.Quotas.Watches, "namespace-watches", 0, "largest number of watches of one namespace that this node serves at once; 0 means no limit")
	f.IntVar(&c.Quotas.Namespaces, "max-namespaces", 0, "largest number of namespaces in use, not counting default and those that a token is bound to; 0 means no limit")
	f.IntVar(&c.Quotas.TenantShare, "tenant-share", 0, "percentage of this node's sessions, watches and requests in flight that one tenant may hold; 0 means 90 in a multi-tenant cluster with quotas, else no limit")
}

func addIntegrationFlags(f *pflag.FlagSet, c, d *node.Config) {
	f.StringVar(&c.DNS.Addr, "dns-addr", "", "address on which to answer DNS queries, UDP and TCP, such as 127.0.0.1:8600; off unless set")
	f.StringVar(&c.DNS.Zone, "dns-zone", d.DNS.Zone, "zone of the DNS names")
	f.DurationVar(&c.DNS.TTL, "dns-ttl", 0, "how long resolvers may cache an answer")
	f.StringSliceVar(&c.DNS.Namespaces, "dns-namespaces", nil, "namespaces that DNS shows to everybody; required with a secret (default: all)")
	f.StringVar(&c.DNS.Unready, "dns-unready", d.DNS.Unready, "omit or last: what DNS does with draining and held instances")
	f.IntVar(&c.DNS.UDPSize, "dns-udp-size", d.DNS.UDPSize, "largest DNS answer over UDP, in bytes")
	f.StringVar(&c.Consul.Addr, "consul-addr", "", "address on which to serve a subset of the Consul HTTP API, such as 127.0.0.1:8500; off unless set")
	f.StringVar(&c.Consul.Datacenter, "consul-datacenter", d.Consul.Datacenter, "datacenter that the Consul API names")
	f.StringVar(&c.Consul.Namespace, "consul-namespace", d.Consul.Namespace, "namespace whose leases the Consul API shows")
	f.StringVar(&c.Consul.Node, "consul-node", d.Consul.Node, "catalog node on which the Consul API shows instances; the same on all nodes")
}

func (s *Server) NodeConfig() node.Config {
	cfg := s.Node
	for _, path := range []*string{&cfg.DataDir, &cfg.Security.SecretFile, &cfg.Security.TLSCert, &cfg.Security.TLSKey, &cfg.Security.AuditLog} {
		*path = flagparse.ExpandHome(*path)
	}
	return cfg
}

// NewLogger returns the logger of the node. Every line names the node, because the lines of
// a whole cluster are often read together.
func (s *Server) NewLogger(w io.Writer) (*slog.Logger, error) {
	log, err := s.NewProcessLogger(w)
	if err != nil {
		return nil, err
	}
	return log.With("node", s.Node.NodeID), nil
}

// NewProcessLogger returns a logger that names no node.
func (s *Server) NewProcessLogger(w io.Writer) (*slog.Logger, error) {
	var level slog.Level
	if err := level.UnmarshalText([]byte(s.logLevel)); err != nil {
		return nil, exit.Usagef("log-level %q: want debug, info, warn or error", s.logLevel)
	}
	options := &slog.HandlerOptions{Level: level}
	var handler slog.Handler
	switch s.logFormat {
	case "text":
		handler = slog.NewTextHandler(w, options)
	case "json":
		handler = slog.NewJSONHandler(w, options)
	default:
		return nil, exit.Usagef("log-format %q: want text or json", s.logFormat)
	}
	return slog.New(handler), nil
}

func IsLoopback(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return false
	}
	ip := net.ParseIP(host)
	return host == "localhost" || (ip != nil && ip.IsLoopback())
}
