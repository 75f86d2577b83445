package config

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"os"
	"reflect"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/consul"
	"github.com/rollcall/rollcall/api/dns"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/incident/receivers"
	"github.com/rollcall/rollcall/registry"
)

// maxRate is the largest rate that a setting takes, far above what a node can serve.
const maxRate = 1e9

// Settings is the table of settings: name, field of c, default, help text and valid values.
// The flag, the environment variable, the YAML key and the line of --check-config all follow
// from a row. Rules that span several settings are in Validate.
func (c *Config) Settings() []Setting {
	hostname, _ := os.Hostname() // without one, node-id must be set
	kept, mail, security, quotas := registry.DefaultRetention(), &c.Mail, &c.Security, &c.Quotas
	ms := func(n uint64) time.Duration { return time.Duration(n) * time.Millisecond }
	return []Setting{
		// The node and its cluster.
		row("node-id", &c.NodeID, hostname, "name of this node, unique in the cluster: [A-Za-z0-9._-]{1,64}", checkNodeID),
		row("data-dir", &c.DataDir, "", "directory for this node's log and state; created if missing", checkDataDir).as(FormPath),
		row("http-addr", &c.HTTPAddr, "127.0.0.1:7700", "address to listen on for HTTP clients", CheckListenAddr),
		row("raft-addr", &c.RaftAddr, "127.0.0.1:7701", "address to listen on for Raft traffic from other nodes", CheckListenAddr),
		row("gossip-addr", &c.GossipAddr, "127.0.0.1:7702", "address to listen on for gossip, TCP and UDP", CheckListenAddr),
		row("advertise", &c.Advertise, "", "host name or IP at which other nodes reach this node (default: the bound address, or the first private IP)", checkAdvertise),
		row("join", &c.Join, nil, "gossip addresses of other nodes, as host or host:port, separated by commas or spaces; may include this node; resolved again on every attempt").ofNames(),
		row("bootstrap-expect", &c.BootstrapExpect, 0, "number of new nodes that must see each other before they bootstrap a cluster (default 1; if --join names other nodes, the node only joins)",
			within(0, 5, "1 to 5")),
		row("edge", &c.Edge, false, "run as an edge node: keep a replica, serve reads and forward writes, but never vote"),
		row("max-voters", &c.MaxVoters, 5, "maximum number of voters: 1, 3 or 5", checkMaxVoters),
		row("raft-multiplier", &c.TimeoutMultiplier, 1, "lengthens the election timeout of 1s by 300ms per step above 1, or shortens it in proportion", between(0.5, 50)),
		row("dead-node-after", &c.DeadNodeAfter, time.Hour, "remove a voter that has been unreachable for this long"),
		row("grow-after", &c.GrowAfter, 30*time.Minute, "how long two more nodes count as replacements, and get no additional votes, if the cluster has as many voters as their --bootstrap-expect"),
		row("quorum-wait", &c.QuorumWait, 0, "how long a voter keeps serving after SIGTERM while the quorum needs it; the supervisor must wait 30s longer", atLeast(time.Duration(0))),
		row("hold-rules", &c.HoldRules, false, "keep the cluster's rules level after an upgrade, so that a rollback stays possible, until rollcall cluster raise-rules"),
		row("allowed-hosts", &c.AllowedHosts, nil, "host names that clients may use, besides IPs, localhost and the advertised names").ofNames(),

		// Leases, history and capacity.
		row("min-ttl", &c.MinTTL, wire.MinTTL, "shortest TTL that a client may request"),
		row("max-ttl", &c.MaxTTL, wire.MaxTTL, "longest TTL that a client may request"),
		row("default-ttl", &c.DefaultTTL, wire.DefaultTTL, "TTL of a lease that is registered without one"),
		row("max-ping-ttl", &c.MaxPingTTL, wire.MaxPingTTL, "longest TTL that a ping may request", between(time.Second, 1000*time.Hour)),
		row("max-body", &c.MaxBody, wire.MaxBody, "maximum size of a request body, in bytes", bytesBetween[int64](1024, 64<<20)).as(FormSize),
		row("certificate-age", &c.CertificateAge, ms(kept.History.EndMS), "how long to keep end records, which say why a lease ended", atLeast(time.Minute)),
		row("certificate-max", &c.CertificateMax, int(kept.History.EndMax), "maximum number of end records to keep", between(1, 100_000_000)),
		row("incident-age", &c.IncidentRetention, ledger.DefaultRetention, "how long to keep incidents that have ended", atLeast(time.Hour)),
		row("event-age", &c.EventAge, ms(kept.History.EventMS), "how long to keep events, for histories and for watches that resume", atLeast(time.Minute)),
		row("event-max", &c.EventMax, int(kept.History.EventMax), "maximum number of events to keep", between(1, 100_000_000)),
		row("event-bytes", &c.EventBytes, int64(kept.History.EventBytes), "maximum bytes of events to keep, in memory and on disk", atLeast[int64](1<<20)).as(FormSize),
		row("snapshot-bytes", &c.SnapshotBytes, 0, "bytes of Raft log between two snapshots; 0 means 64 MiB", checkSnapshotBytes).as(FormSize),
		row("max-watches", &c.MaxWatches, api.DefaultWatches, "maximum number of concurrent watches on this node", between(1, 1_000_000)),
		row("max-sessions", &c.MaxSessions, api.DefaultSessions, "maximum number of concurrent WebSocket sessions on this node", between(1, 1_000_000)),
		row("protection", &c.Protection, nil, "rule that holds the leases of a service or namespace instead of expiring them when too many miss their TTL at once, "+
			"such as namespace=default,service=web,threshold=0.3,min_population=2,max_hold=2m,fallback=true; may be repeated", checkProtection),

		// Backups and monitoring.
		row("backup-dir", &c.Backups.Dir, "", "directory to which this node writes scheduled backups; off unless set").as(FormPath),
		row("backup-interval", &c.Backups.Interval, 6*time.Hour, "time between two scheduled backups", atLeast(time.Second)),
		row("backup-keep", &c.Backups.Keep, 28, "number of scheduled backups to keep", between(1, 10_000)),
		row("monitor-addr", &c.MonitorAddr, "", "address to serve /healthz, /readyz and /metrics on, in plain HTTP and without a token, such as :7703; off unless set", CheckListenAddr),
		row("service-metrics", &c.ServiceMetrics, 500, "maximum number of services, of locks, and of things in trouble that get their own series in /metrics; -1 means none",
			within(-1, 100_000, "a number of services, or -1 for none")),
		row("metrics-name-all", &c.MetricsNameAll, false, "let rollcall_trouble name machines, jobs, instances and devices, and not only services and locks"),

		// Alerts.
		row("notify", &c.Notify, nil, "receiver of alerts, such as slack=@slack.url: slack, ntfy, alertmanager, webhook, email or ping with its URL or @FILE, "+
			"and options such as ,service=web; may be repeated; use the same on all voters", checkNotify),
		row("dashboard-url", &c.DashboardURL, "", "URL of the dashboard for the links in alerts, or off (default: the advertised address, unless that is loopback)", checkDashboardURL),

		// Mail.
		row("max-message", &mail.MaxMessage, wire.MaxMessage, "maximum size of a message body, in bytes", bytesBetween(1, 1<<20)).as(FormSize),
		row("mailbox-messages", &mail.Messages, int(kept.Mail.Messages), "capacity of a mailbox, in pending messages and dead letters", between(1, 10_000_000)),
		row("mailbox-bytes", &mail.Bytes, int64(kept.Mail.Bytes), "capacity of a mailbox, in bytes of pending messages and dead letters").as(FormSize),
		row("mail-bytes", &mail.TotalBytes, int64(kept.Mail.TotalBytes), "capacity of all mailboxes together, in bytes").as(FormSize),
		row("max-attempts", &mail.MaxAttempts, 0,
			"number of nacks after which a message becomes a dead letter; 0 retries it until its TTL is over, and gives the mail of people and rooms 5 attempts", between(0, 1000)),
		row("tombstone-age", &mail.TombstoneAge, ms(kept.Mail.TombstoneMS), "how long to remember the id of a finished message, so that sending it again has no effect", atLeast(time.Minute)),
		row("tombstone-max", &mail.Tombstones, int(kept.Mail.Tombstones), "maximum number of finished message ids that each mailbox remembers", between(1, 10_000_000)),
		row("dead-letter-max", &mail.Dead, int(kept.Mail.Dead), "maximum number of dead letters of people and rooms per mailbox; the oldest are dropped", between(1, 10_000_000)),
		row("dead-letter-age", &mail.DeadAge, ms(kept.Mail.DeadMS), "how long to keep dead letters", atLeast(time.Minute)),

		// Security.
		row("secret-file", &security.SecretFile, "", "file with the cluster's secret, from rollcall secret new; enables encryption and tokens").as(FormPath),
		row("secret-mode", &security.SecretMode, "", "permit, prefer or require: the steps that secure a running cluster (default require, with a secret)", checkSecretMode),
		row("insecure", &security.Insecure, false, "without a secret, serve other machines and proxies, and give everybody who reaches this node all rights; has no effect with a secret"),
		row("allow-no-secret", &security.AllowNoSecret, false, "start without a secret although the data directory has run under --secret-mode require; needed once"),
		row("tls-cert", &security.TLSCert, "", "PEM file with your own TLS certificate for the HTTP port; reloaded when it changes").as(FormPath),
		row("tls-key", &security.TLSKey, "", "PEM file with the private key of --tls-cert").as(FormPath),
		row("audit-log", &security.AuditLog, "", "file to append audit records to, as JSON lines (default: the log, with a secret)").as(FormPath),
		row("allowed-origins", &security.AllowedOrigins, nil, "origins of other web pages that may use the API, such as https://app.example.com, https://*.example.com or capacitor://localhost", checkOrigins).ofNames(),

		// Rate limits and quotas.
		row("token-rate", &c.Rates.Requests, 0, "requests per second that one token may send to this node, not counting heartbeats; 0 means no limit",
			within(0, maxRate, "requests per second, or 0 for no limit")),
		row("token-renewal-rate", &c.Rates.Renewals, 0, "heartbeats per second that one token may send to this node; 0 means no limit",
			within(0, maxRate, "heartbeats per second, or 0 for no limit")),
		row("refusal-rate", &c.Rates.Refusals, api.DefaultRefusalRate, "requests per second with an unknown token that one address may send before it gets 429; -1 means no limit",
			within(math.Inf(-1), maxRate, "refusals per second, or -1 for no limit")),
		row("owner-leases", &c.Owners.Leases, api.DefaultOwnerLeases, "maximum number of leases that the tickets of one owner may register; -1 means no limit",
			within(-1, math.MaxInt32, "a number of leases, or -1 for no limit")),
		row("owner-sessions", &c.Owners.Sessions, api.DefaultOwnerSessions, "maximum number of sessions of one owner's tickets on this node; -1 means no limit",
			within(-1, math.MaxInt32, "a number of sessions, or -1 for no limit")),
		row("owner-watches", &c.Owners.Watches, api.DefaultOwnerWatches, "maximum number of watches of one owner's tickets on this node; -1 means no limit",
			within(-1, math.MaxInt32, "a number of watches, or -1 for no limit")),
		row("owner-mail-bytes", &c.Owners.MailBytes, 0, "maximum bytes of unacknowledged mail, with all copies, from the tickets of one owner; "+
			"0 means 64 MiB, but at most a quarter of namespace-mail-bytes; -1 means no limit",
			within[int64](-1, math.MaxInt64, "a number of bytes, or -1 for no limit")).as(FormSize),
		row("owner-rate", &c.Rates.OwnerRequests, api.DefaultOwnerRate, "requests per second that the tickets of one owner may send to this node; -1 means no limit",
			within(-1, maxRate, "requests per second, or -1 for no limit")),
		row("owner-renewal-rate", &c.Rates.OwnerRenewals, api.DefaultOwnerRenewalRate, "heartbeats per second that the tickets of one owner may send to this node; -1 means no limit",
			within(-1, maxRate, "heartbeats per second, or -1 for no limit")),
		row("owner-message-rate", &c.Rates.OwnerMessages, api.DefaultOwnerMessageRate, "messages per second that the tickets of one owner may send to this node; -1 means no limit",
			within(-1, maxRate, "messages per second, or -1 for no limit")),
		row("max-unfinished", &c.Rates.Unfinished, api.DefaultUnfinished, "connections per address that may stall before their first request; -1 means no limit"),
		row("namespace-leases", &quotas.Leases, 0, "maximum number of leases per namespace; 0 means no limit",
			within(0, math.MaxInt32, "a number of leases, or 0 for no limit")),
		row("namespace-mail-bytes", &quotas.MailBytes, 0, "maximum bytes of messages per namespace; 0 means no limit",
			within[int64](0, math.MaxInt64, "a number of bytes, or 0 for no limit")).as(FormSize),
		row("namespace-watches", &quotas.Watches, 0, "maximum number of concurrent watches per namespace on this node; 0 means no limit",
			within(0, math.MaxInt, "a number of watches, or 0 for no limit")),
		row("max-namespaces", &quotas.Namespaces, 0, "maximum number of namespaces in use, not counting default and those that a token is bound to; 0 means no limit",
			within(0, math.MaxInt32, "a number of namespaces, or 0 for no limit")),
		row("tenant-share", &quotas.TenantShare, 0, "percentage of this node's sessions, watches and requests in flight that one tenant may use; 0 means 90 in a multi-tenant cluster with quotas, otherwise no limit",
			within(0, 100, "a percentage from 1 to 100, where 100 is no limit")).as(FormPercent),

		// Integrations. Packages dns and consul validate these values.
		row("dns-addr", &c.DNS.Addr, "", "address to listen on for DNS queries, UDP and TCP, such as 127.0.0.1:8600; off unless set"),
		row("dns-zone", &c.DNS.Zone, dns.DefaultZone, "zone of the DNS names"),
		row("dns-ttl", &c.DNS.TTL, 0, "how long resolvers may cache a response"),
		row("dns-namespaces", &c.DNS.Namespaces, nil, "namespaces that DNS exposes without a token; required with a secret (default: all)").ofNames(),
		row("dns-unready", &c.DNS.Unready, dns.UnreadyOmit, "how DNS lists draining and held instances: omit or last"),
		row("dns-recursors", &c.DNS.Recursors, nil, "resolvers, as IP or IP:port, that DNS asks for the addresses of instances that have a host name").ofNames(),
		row("dns-udp-size", &c.DNS.UDPSize, 0, "maximum size of a DNS response over UDP, in bytes; 0 means 1232, or 8192 over loopback").as(FormSize),
		row("consul-addr", &c.Consul.Addr, "", "address to listen on for a subset of the Consul HTTP API, such as 127.0.0.1:8500; off unless set", CheckListenAddr),
		row("consul-datacenter", &c.Consul.Datacenter, consul.DefaultDatacenter, "datacenter that the Consul API reports"),
		row("consul-namespace", &c.Consul.Namespace, wire.DefaultNS, "namespace whose leases the Consul API exposes"),
		row("consul-node", &c.Consul.Node, consul.DefaultNodeName, "catalog node under which the Consul API lists instances; use the same on all nodes"),
		row("consul-short-indexes", &c.Consul.ShortIndexes, false, "keep the indexes of the Consul API below 10^14, for clients such as APISIX that round longer ones; use the same on all nodes"),
	}
}

// Validate checks each setting by its row, and then the rules that span several settings.
// The defaults must be in place.
func (c *Config) Validate() error {
	var mistakes []error
	for _, s := range c.Settings() {
		mistakes = append(mistakes, s.check())
	}
	m, s, secured := &c.Mail, &c.Security, c.Security.SecretFile != ""
	mistakes = append(mistakes,
		requiref(c.BootstrapExpect <= c.MaxVoters, "bootstrap-expect %d is more than max-voters %d", c.BootstrapExpect, c.MaxVoters),
		requiref(c.MinTTL >= 100*time.Millisecond && c.MinTTL <= c.DefaultTTL && c.DefaultTTL <= c.MaxTTL && c.MaxTTL <= 1000*time.Hour,
			"TTL bounds: want 100ms <= min-ttl %v <= default-ttl %v <= max-ttl %v <= 1000h", c.MinTTL, c.DefaultTTL, c.MaxTTL),
		requiref(c.MinTTL <= c.MaxPingTTL, "max-ping-ttl %v: want at least min-ttl %v", c.MaxPingTTL, c.MinTTL),
		requiref(m.Bytes >= int64(m.MaxMessage), "mailbox-bytes %d: want at least max-message %d", m.Bytes, m.MaxMessage),
		requiref(m.TotalBytes >= m.Bytes, "mail-bytes %d: want at least mailbox-bytes %d", m.TotalBytes, m.Bytes),
		c.checkBackupDir(),
		requiref(secured || s.SecretMode == "", "secret-mode is set, but no secret: make one with rollcall secret new, and name it with --secret-file"),
		requiref((s.TLSCert == "") == (s.TLSKey == ""), "tls-cert and tls-key must be set together: set both or neither"),
		requiref(secured || c.Rates.Requests == 0 && c.Rates.Renewals == 0, "token-rate and token-renewal-rate limit tokens, which need --secret-file"),
		requiref(secured || c.Quotas.TenantShare%100 == 0, "tenant-share tells tenants apart by their tokens, which need --secret-file"),
	)
	if c.DNS.Addr != "" {
		mistakes = append(mistakes, c.DNSConfig().Validate())
	}
	if c.Consul.Addr != "" {
		mistakes = append(mistakes, c.ConsulConfig().Validate())
	}
	return errors.Join(append(mistakes, c.checkExposure())...)
}

// Setting is a row of [Config.Settings].
type Setting struct {
	Name  string // of the flag; the variable and the YAML key derive from it
	Help  string
	Field any // points to the field of the Config, which has one of the types in settingValue
	Form  Form

	SetDefault func() // gives a zero field its default
	check      func() error
}

// Form says how users may write a value, beyond what its type implies.
type Form int

const (
	FormPlain   Form = iota
	FormSize         // bytes, also with a unit: 4GiB
	FormPercent      // also with a percent sign
	FormPath         // may begin with ~/
)

// settingValue lists the types for which package settings can make a flag.
type settingValue interface {
	string | bool | int | int64 | float64 | time.Duration | []string | []Protection | []receivers.Spec
}

// A rule returns an error that names the setting if its value is not valid.
type rule[T any] func(setting string, value T) error

func row[T settingValue](name string, field *T, defaultValue T, help string, rules ...rule[T]) Setting {
	s := Setting{Name: name, Help: help, Field: field}
	s.SetDefault = func() {
		if reflect.ValueOf(*field).IsZero() {
			*field = defaultValue
		}
	}
	s.check = func() (err error) {
		for _, check := range rules {
			err = errors.Join(err, check(name, *field))
		}
		return err
	}
	return s
}

func (s Setting) as(form Form) Setting {
	s.Form = form
	return s
}

// ofNames lets the entries of a list be separated by spaces, too, and have the brackets of IPv6.
func (s Setting) ofNames() Setting {
	list, setDefault := s.Field.(*[]string), s.SetDefault
	s.SetDefault = func() {
		setDefault()
		*list = splitHosts(*list)
	}
	return s
}

// within accepts least to most. want describes the valid values in the error.
func within[T cmp.Ordered](least, most T, want string) rule[T] {
	return func(setting string, value T) error {
		return requiref(value >= least && value <= most, "%s %v: want %s", setting, value, want)
	}
}

func between[T int | int64 | float64 | time.Duration](least, most T) rule[T] {
	return within(least, most, formatBound(least)+" to "+formatBound(most))
}

func bytesBetween[T int | int64](least, most T) rule[T] {
	return within(least, most, fmt.Sprintf("%d to %d bytes", least, most))
}

func atLeast[T int | int64 | float64 | time.Duration](least T) rule[T] {
	return func(setting string, value T) error {
		return requiref(value >= least, "%s %v: want at least %s", setting, value, formatBound(least))
	}
}

// formatBound writes large counts with commas, and 1m0s as 1m.
func formatBound(bound any) string {
	if n, ok := bound.(int); ok && n >= 10_000 {
		return humanize.Comma(int64(n))
	}
	return strings.Replace(fmt.Sprint(bound), "m0s", "m", 1)
}
