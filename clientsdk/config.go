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

// Config says how to reach a cluster. The zero value uses a node on this machine. Most programs
// start from [ConfigFromEnv].
type Config struct {
	// Endpoints are the nodes, such as "https://n1:7700" or "n1"; the default is 127.0.0.1. Without a
	// scheme, the port is 7700, with https if the token pins a CA. CACert alone means https on port 443.
	Endpoints []string

	Namespace string // of all requests; "" means "default"

	// Token is a bearer token. That of a secured cluster also pins its CA.
	Token string

	// TokenFile replaces Token. The client follows changes of the file.
	TokenFile string

	// Ticket replaces Token in a program that acts for one person. The client calls it for a new
	// ticket as needed, and it must return when its context ends. Such a client also registers a
	// lease again that somebody else has released.
	Ticket func(context.Context) (string, error)

	// CACert is the path of a PEM file with the CAs to trust instead of the system's. The client
	// follows changes of the file.
	CACert string

	// Transport replaces the client's HTTP connections, with their pin, CACert and limits. It must
	// not follow redirects. If it limits connections, watches can starve the renewals.
	Transport http.RoundTripper

	// WrapTransport wraps the client's own HTTP transports, for example to trace requests. It is
	// called more than once, and sees the token.
	WrapTransport func(http.RoundTripper) http.RoundTripper

	// Session sends leases and messages over one WebSocket, and over HTTP while that is down. The
	// client then learns at once that a lease has ended.
	Session bool

	// LowTraffic is for metered links: an idle Inbox polls only twice per TTL. A dead connection
	// then delays mail by as long.
	LowTraffic bool

	DialTimeout time.Duration // default 3 s, and as much for TLS

	// MaxConns limits the connections to one node (default 256), apart from watches and long polls.
	// Further requests wait, renewals first.
	MaxConns int

	// RequestTimeout limits one attempt (default 6 s). For an Inbox, a Watch or a View it limits silence.
	RequestTimeout time.Duration

	Retry Retry // of single calls; leases and locks retry without a limit

	MaxAnswer int64 // limit of a response's body in bytes; default 32 MiB

	// Warning and Critical grade Quality.Level. Their fields default to 200 ms, 0.02 and 3, and to
	// 500 ms, 0.05 and 5.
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
		Endpoints: transport.SplitList(os.Getenv(transport.EnvAddr)),
		Namespace: os.Getenv(transport.EnvNamespace),
		Token:     strings.TrimSpace(os.Getenv(transport.EnvToken)),
		TokenFile: os.Getenv(transport.EnvTokenFile),
		CACert:    os.Getenv(transport.EnvCACert),

		enclosingLock: os.Getenv("ROLLCALL_LOCK"),
	}
}

// WithEnvNamespace applies ROLLCALL_NS, if it is set. [ConfigFromEnv] already does.
func (c Config) WithEnvNamespace() Config {
	c.Namespace = cmp.Or(os.Getenv(transport.EnvNamespace), c.Namespace)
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
	orDefault(&c.RequestTimeout, transport.DefaultRequestTimeout)
	orDefault(&c.MaxAnswer, 32<<20) // enough for a page of 1,000 leases of the largest size
	orDefault(&c.Retry.Tries, 3)
	orDefault(&c.Retry.Base, 50*time.Millisecond)
	orDefault(&c.Retry.Max, 2*time.Second)
	c.Warning = c.Warning.orElse(defaultWarning)
	c.Critical = c.Critical.orElse(defaultCritical)
	return c
}

func orDefault[T int | int64 | float64 | time.Duration](field *T, value T) {
	if *field <= 0 {
		*field = value
	}
}

// Retry says how often a call without a definite response is attempted. The pause doubles from Base
// to Max, with jitter.
type Retry struct {
	Tries int           // default 3
	Base  time.Duration // default 50 ms
	Max   time.Duration // default 2 s; also limits a node's Retry-After
}

// Format hides the token.
func (c Config) Format(f fmt.State, verb rune) {
	type fields Config // has no methods
	if c.Token != "" {
		c.Token = transport.HiddenToken
	}
	fmt.Fprintf(f, fmt.FormatString(f, verb), fields(c))
}

// LogValue hides the token.
func (c Config) LogValue() slog.Value { return slog.StringValue(fmt.Sprintf("%+v", c)) }
