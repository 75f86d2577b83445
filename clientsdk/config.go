package clientsdk

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/defaultlog"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// DefaultEndpoint is used if Config names no endpoint. With a token that pins a CA, its
// scheme is https.
const DefaultEndpoint = transport.DefaultEndpoint

// DefaultRequestTimeout is the default of Config.RequestTimeout.
const DefaultRequestTimeout = 6 * time.Second

// The environment variables that [ConfigFromEnv] reads.
const (
	EnvAddr      = "ROLLCALL_ADDR"       // endpoints, comma-separated
	EnvToken     = "ROLLCALL_TOKEN"      // bearer token
	EnvTokenFile = "ROLLCALL_TOKEN_FILE" // path of a file with the token
	EnvCACert    = "ROLLCALL_CACERT"     // path of a PEM file
)

// EnvNamespace is the environment variable that [Config.WithEnvNamespace] reads.
const EnvNamespace = "ROLLCALL_NS"

// Config says how to reach a cluster. The zero value uses a node on this machine.
type Config struct {
	// Endpoints are the base URLs of the nodes, in any order, such as "http://n1:7700". An
	// endpoint without a scheme gets port 7700 unless it names a port, and https if the token
	// pins a CA, else http. So "n1" is enough. With CACert and no such token it gets https and
	// port 443. An entry may contain several endpoints, separated by commas. Default:
	// DefaultEndpoint.
	Endpoints []string

	// Namespace is the namespace of all requests. "" is the default namespace of the
	// cluster.
	Namespace string

	// Token is sent as "Authorization: Bearer" with every request; "" sends none. The
	// client follows no redirects, so the token reaches no other server.
	//
	// The token of a secured cluster pins the cluster's CA, which the client then trusts in
	// addition to CACert. New refuses such a token if it is mistyped, or if an endpoint on
	// another machine is not https.
	Token string

	// TokenFile is the path of a file with the token, in place of Token. The client reads it
	// again every second while it sends requests, and when the token is refused. So a token
	// is replaced without a restart.
	TokenFile string

	// Ticket returns a ticket, the JWT that an application's backend signs for one owner, in
	// place of Token. The client calls it before its first request, when half of the ticket's
	// lifetime has passed, and when a node refuses the ticket; at most once a second. After an
	// error the client keeps its last ticket. Ticket must return when its context ends.
	//
	// A node releases the leases of a ticket that has expired or was revoked. So with Ticket,
	// the client registers a lease that somebody else released again, like one that expired.
	Ticket func(context.Context) (string, error)

	// CACert is the path of a PEM file with the certificate authorities that the client
	// trusts. "" means the authorities of the system. The client reads the file again for each
	// new connection, so a CA is replaced without a restart.
	CACert string

	// Transport replaces the client's own connections. Then the token's pin, CACert,
	// DialTimeout and MaxConns have no effect on it, and the
	// client does not close it. It must not follow redirects. If it limits the
	// connections to a node, watches and inboxes can use up all of them, so that heartbeats
	// are not sent and leases are lost.
	Transport http.RoundTripper

	// WrapTransport wraps the transport of all HTTP requests, for example to trace them. Unlike
	// Transport, it keeps the client's own connections with their pin, CACert and limits. New
	// calls it twice: requests that may wait have a transport of their own. A request has the
	// token, and the values of the caller's context unless it is background work that serves
	// many calls, such as a batch of heartbeats. The WebSocket of Session does not go through it.
	WrapTransport func(http.RoundTripper) http.RoundTripper

	// Session sends requests over one WebSocket to one node where that is possible: to
	// register, renew, change and give back leases, and to send, acknowledge and give back
	// messages. The client then learns at once that a lease has ended, and receives
	// messages without asking for them.
	//
	// The first such request opens the WebSocket. It has a connection of its own, which
	// uses the pin, CACert, DialTimeout and the system's proxy. If its node goes away, the client
	// connects to another one. While there is no WebSocket, requests go over HTTP, and so
	// do further tries of a request that failed on it.
	Session bool

	// LowTraffic makes the traffic of an idle device follow its TTL, for a metered link. An Inbox
	// does not probe its node, and waits for half of the TTL unless InboxConfig.Wait is set. Idle
	// connections stay open for the next heartbeat, and TCP probes them every 45 s instead of 15 s.
	//
	// Mail still arrives at once on a healthy link, but a frozen node or a dead connection delays it
	// by up to that wait and RequestTimeout. Renewals, locks and watches keep their timing.
	LowTraffic bool

	// DialTimeout is how long a TCP connect may take (default 3 s). The TLS handshake may
	// take as long again.
	DialTimeout time.Duration

	// MaxConns is the limit of connections to one node for requests that are answered at
	// once (default 256). A burst opens them gradually. Further requests wait in the client,
	// where renewals and releases go first, and have an eighth of the connections to themselves.
	// Reads pass writes. Each connection takes one file descriptor on both sides.
	//
	// Watches, long polls and backups are not counted: each has a connection of its own, so
	// they never delay a heartbeat. Renewals that wait for a shared commit take at most a
	// quarter of the connections, and at most 64.
	MaxConns int

	// RequestTimeout is how long one try may take, from sending the request to the last
	// byte of the answer. The default is 6 s, which is more than the 5 s that a node waits
	// for a revision. A heartbeat goes to the next endpoint sooner, usually after T/6. A
	// long poll or a scheduled heartbeat may take longer by the time that it lets the node wait.
	// For the reads of an Inbox, a Watch or a View it limits silence instead: they continue as
	// long as bytes arrive. The wait in the client's queue (see MaxConns) counts only while the
	// node serves none of the requests ahead.
	RequestTimeout time.Duration

	// Retry says how often a call is tried. It does not apply to the renewals and
	// registrations that keep a lease alive.
	Retry Retry

	// MaxAnswer is the size limit of an answer's body, in bytes. The default of 32 MiB is
	// enough for a page of 1,000 leases of the largest size.
	MaxAnswer int64

	// Warning and Critical are the thresholds for Quality.Level. Fields that are zero get
	// their value from DefaultWarning and DefaultCritical.
	Warning, Critical Thresholds

	// Logger gets what no caller is told, such as a lost lease. By default, warnings and errors go to
	// [slog.Default], each warning at most once a minute.
	Logger *slog.Logger

	enclosingLock string // ROLLCALL_LOCK as ConfigFromEnv found it
}

// ConfigFromEnv reads the variables that the rollcall command reads: ROLLCALL_ADDR, ROLLCALL_NS,
// ROLLCALL_TOKEN, ROLLCALL_TOKEN_FILE and ROLLCALL_CACERT.
func ConfigFromEnv() Config {
	return Config{
		Endpoints: transport.SplitList(os.Getenv(EnvAddr)),
		Namespace: os.Getenv(EnvNamespace),
		Token:     strings.TrimSpace(os.Getenv(EnvToken)),
		TokenFile: os.Getenv(EnvTokenFile),
		CACert:    os.Getenv(EnvCACert),

		enclosingLock: os.Getenv("ROLLCALL_LOCK"),
	}
}

// WithEnvNamespace applies ROLLCALL_NS, if it is set. [ConfigFromEnv] already does.
func (c Config) WithEnvNamespace() Config {
	c.Namespace = cmp.Or(os.Getenv(EnvNamespace), c.Namespace)
	return c
}

// withDefaults returns c with defaults in place of fields that are not set.
func (c Config) withDefaults() Config {
	if c.Namespace == wire.DefaultNS {
		c.Namespace = ""
	}
	c.Logger = cmp.Or(c.Logger, defaultlog.New())
	orDefault(&c.DialTimeout, 3*time.Second)
	orDefault(&c.MaxConns, 256)
	orDefault(&c.RequestTimeout, DefaultRequestTimeout)
	orDefault(&c.MaxAnswer, 32<<20)
	orDefault(&c.Retry.Tries, 3)
	orDefault(&c.Retry.Base, 50*time.Millisecond)
	orDefault(&c.Retry.Max, 2*time.Second)
	c.Warning = c.Warning.orElse(DefaultWarning)
	c.Critical = c.Critical.orElse(DefaultCritical)
	return c
}

func orDefault[T int | int64 | float64 | time.Duration](field *T, value T) {
	if *field <= 0 {
		*field = value
	}
}

// Retry says how often a call without a definite answer is tried, and how long the client
// waits between tries: Base at first, then twice as long each time, up to Max. Half of each
// pause is random.
type Retry struct {
	Tries int           // default 3; 1 means that the call is not repeated
	Base  time.Duration // default 50 ms
	Max   time.Duration // default 2 s; a longer Retry-After of a node is cut to it
}

// Format prints the configuration without its token.
func (c Config) Format(f fmt.State, verb rune) {
	type fields Config // has no methods
	if c.Token != "" {
		c.Token = transport.HiddenToken
	}
	fmt.Fprintf(f, fmt.FormatString(f, verb), fields(c))
}

// LogValue logs the configuration without its token.
func (c Config) LogValue() slog.Value { return slog.StringValue(fmt.Sprintf("%+v", c)) }
