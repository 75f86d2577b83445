package command

import (
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/flagparse"
	"github.com/rollcall/rollcall/internal/lib/inherited"
	"github.com/rollcall/rollcall/internal/sdk/credentials"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// Connection holds the flags by which a command finds the cluster. Each is also
// an environment variable. The token itself is no flag, so that no process list
// shows it.
type Connection struct {
	Addr      []string
	NS        string // as given; the command works in Namespace
	CACert    string
	token     string
	TokenFile string
	Timeout   time.Duration
	log       *slog.Logger     // of the SDK; nil logs nothing
	namesNS   bool             // --ns or ROLLCALL_NS is set
	choice    *namespaceChoice // nil unless the token may choose the namespace

	// ClusterWide is set before AddFlags by commands that work in no namespace. They get no
	// flag --ns from it, and ignore ROLLCALL_NS.
	ClusterWide bool
	// DataOnStdin is set by commands that may read data from standard input, and reports whether
	// they do. --token-file /dev/stdin then takes only the first line.
	DataOnStdin func(args []string) bool
}

// AddFlags adds the flags, and applies the environment to them before cmd runs.
func (c *Connection) AddFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringSliceVar(&c.Addr, "addr", []string{transport.DefaultEndpoint}, "endpoints of the cluster, separated by commas (ROLLCALL_ADDR)")
	names := []string{"addr", "cacert", "token-file", "timeout"}
	if !c.ClusterWide {
		f.StringVar(&c.NS, "ns", wire.DefaultNS, "namespace (ROLLCALL_NS); unless set, most commands take the only one of their token")
		names = append(names, "ns")
	}
	f.StringVar(&c.TokenFile, "token-file", "", "file with the token (ROLLCALL_TOKEN_FILE); or set ROLLCALL_TOKEN to the token itself")
	f.StringVar(&c.CACert, "cacert", "", "file with the CA certificates that verify https endpoints (ROLLCALL_CACERT)")
	f.DurationVar(&c.Timeout, "timeout", transport.DefaultRequestTimeout, "timeout for each attempt of a request (ROLLCALL_TIMEOUT)")
	AddPreRun(cmd, func(cmd *cobra.Command) error {
		if !f.Changed("token-file") { // a flag overrides the environment
			c.token = strings.TrimSpace(os.Getenv(transport.EnvToken))
		}
		if err := flagparse.ApplyEnvironment(f, names...); err != nil {
			return err
		}
		if err := c.readTokenLine(cmd); err != nil {
			return err
		}
		if err := c.readTokenPipe(); err != nil {
			return err
		}
		c.namesNS = f.Changed("ns")
		if !c.ClusterWide && !c.namesNS && c.hasToken() {
			c.choice = new(namespaceChoice)
		}
		if c.TokenFile != "" { // the SDK waits for a new token in the file, and only its log says so
			c.LogWarnings(cmd)
		} else if watch, _ := f.GetBool("watch"); watch { // only the SDK's log says that a watch is refused or cut off
			c.PrintWarnings(cmd)
		}
		if !f.Changed("addr") && c.HasPin() {
			c.Addr = []string{WithHTTPS(transport.DefaultEndpoint)}
		}
		if c.Addr = TrimAll(c.Addr); len(c.Addr) == 0 {
			return exit.Usagef("addr is empty: name the endpoints of the cluster, or leave out --addr and ROLLCALL_ADDR for %s", transport.DefaultEndpoint)
		}
		return nil
	})
}

// LogWarnings makes the clients that are opened later log their warnings to standard error.
func (c *Connection) LogWarnings(cmd *cobra.Command) {
	c.log = slog.New(slog.NewTextHandler(NewImpatientWriter(cmd.ErrOrStderr()), &slog.HandlerOptions{Level: slog.LevelWarn}))
}

// readTokenPipe takes the token out of a token file that is a pipe, as in --token-file
// <(COMMAND). A pipe can be read only once, and a command may open several clients.
func (c *Connection) readTokenPipe() error {
	if info, err := os.Stat(c.TokenFile); err != nil || info.Mode().IsRegular() {
		return nil // OpenClient reports a missing file
	}
	resolved, err := credentials.Of(clientsdk.Config{Token: c.token, TokenFile: c.TokenFile})
	if err != nil {
		return exit.WithCode(exit.Usage, err)
	}
	c.token, c.TokenFile = resolved.Token(), ""
	return nil
}

// maxTokenLine allows for the token of a proxy, which may be much longer than that of a cluster.
const maxTokenLine = 16 << 10

// readTokenLine takes the token from the first line of a standard input that also has the
// command's data. In a container without a shell, kubectl exec has no other way to pass both.
func (c *Connection) readTokenLine(cmd *cobra.Command) error {
	if c.DataOnStdin == nil || c.token != "" || !inherited.Names(c.TokenFile, inherited.Stdin) || !c.DataOnStdin(cmd.Flags().Args()) {
		return nil
	}
	var line []byte
	for b := make([]byte, 1); len(line) < maxTokenLine; line = append(line, b[0]) { // unbuffered, to leave the data
		if _, err := io.ReadFull(cmd.InOrStdin(), b); err != nil || b[0] == '\n' {
			break
		}
	}
	token := strings.TrimSpace(string(line))
	if token == "" || strings.ContainsFunc(token, unicode.IsControl) {
		return exit.Usagef("with --token-file %s, standard input must have a line with the token, and then the data", c.TokenFile)
	}
	c.token, c.TokenFile = token, ""
	return nil
}

func (c *Connection) hasToken() bool { return c.token != "" || c.TokenFile != "" }

// HasPin reports whether the token names a CA, so that its cluster speaks HTTPS.
func (c *Connection) HasPin() bool {
	resolved, err := credentials.Of(clientsdk.Config{Token: c.token, TokenFile: c.TokenFile})
	if err != nil {
		return false // OpenClient reports it
	}
	credential, err := wire.ParseCredential(resolved.Token())
	return err == nil && !credential.Pin.IsZero()
}

// WithHTTPS turns an http URL into an https one.
func WithHTTPS(endpoint string) string { return strings.Replace(endpoint, "http://", "https://", 1) }

// TrimAll removes the spaces around each text, and drops empty texts.
func TrimAll(list []string) (kept []string) {
	for _, s := range list {
		if s = strings.TrimSpace(s); s != "" {
			kept = append(kept, s)
		}
	}
	return kept
}

// ClientConfig returns the SDK's configuration for the flags.
func (c *Connection) ClientConfig() clientsdk.Config {
	config := clientsdk.Config{
		Endpoints:      c.Addr,
		Namespace:      c.Namespace(),
		Token:          c.token,
		TokenFile:      c.TokenFile,
		CACert:         c.CACert,
		RequestTimeout: c.Timeout,
		Logger:         c.log,
		Retry:          clientsdk.Retry{Tries: max(3, len(c.Addr))},
	}
	if c.choice != nil {
		config.WrapTransport = c.choice.wrap
	}
	return config
}

// OpenClient returns a client that the caller must close.
func (c *Connection) OpenClient() (*Client, error) { return NewClient(c.ClientConfig()) }

// LocalEndpoint returns the URL by which this machine reaches a node that is bound
// to an address such as ":7700". It returns "" if the address has no port.
func LocalEndpoint(bound string) string {
	host, port, err := net.SplitHostPort(bound)
	if err != nil {
		return ""
	}
	if ip := net.ParseIP(host); host == "" || (ip != nil && ip.IsUnspecified()) {
		host = "127.0.0.1"
	}
	return "http://" + net.JoinHostPort(host, port)
}
