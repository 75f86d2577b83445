package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
)

// connection holds the flags by which a command finds the cluster. Each is also
// an environment variable. The token itself is no flag, so that no process list
// shows it.
type connection struct {
	addr      []string
	ns        string
	caCert    string
	token     string
	tokenFile string
	timeout   time.Duration
	log       *slog.Logger // of the SDK; nil logs nothing

	// clusterWide is set before addFlags by commands that work in no namespace. They get no
	// flag --ns from it, and ignore ROLLCALL_NS.
	clusterWide bool
}

func (c *connection) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringSliceVar(&c.addr, "addr", []string{clientsdk.DefaultEndpoint}, "endpoints of the cluster, separated by commas (ROLLCALL_ADDR)")
	names := []string{"addr", "cacert", "token-file", "timeout"}
	if !c.clusterWide {
		f.StringVar(&c.ns, "ns", wire.DefaultNS, "namespace (ROLLCALL_NS)")
		names = append(names, "ns")
	}
	f.StringVar(&c.tokenFile, "token-file", "", "file with the token (ROLLCALL_TOKEN_FILE); or set ROLLCALL_TOKEN to the token itself")
	f.StringVar(&c.caCert, "cacert", "", "file with the CA certificates that https endpoints are checked against (ROLLCALL_CACERT)")
	f.DurationVar(&c.timeout, "timeout", clientsdk.DefaultRequestTimeout, "time limit of each attempt of a request (ROLLCALL_TIMEOUT)")
	addPreRun(cmd, func(cmd *cobra.Command) error {
		if !f.Changed("token-file") { // a flag overrides the environment
			c.token = strings.TrimSpace(os.Getenv(clientsdk.EnvToken))
		}
		if err := applyEnvironment(f, names...); err != nil {
			return err
		}
		if err := c.readTokenPipe(); err != nil {
			return err
		}
		if c.tokenFile != "" { // the SDK waits for a new token in the file, and only its log says so
			c.log = slog.New(slog.NewTextHandler(newImpatientWriter(cmd.ErrOrStderr()), &slog.HandlerOptions{Level: slog.LevelWarn}))
		}
		if !f.Changed("addr") && c.hasPin() {
			c.addr = []string{withHTTPS(clientsdk.DefaultEndpoint)}
		}
		if c.addr = trimAll(c.addr); len(c.addr) == 0 {
			return usageErrorf("addr is empty: name the endpoints of the cluster, or leave out --addr and ROLLCALL_ADDR for %s", clientsdk.DefaultEndpoint)
		}
		return nil
	})
}

// readTokenPipe takes the token out of a token file that is a pipe, as in --token-file
// <(COMMAND). A pipe can be read only once, and a command may open several clients.
func (c *connection) readTokenPipe() error {
	if info, err := os.Stat(c.tokenFile); err != nil || info.Mode().IsRegular() {
		return nil // openClient reports a missing file
	}
	credentials, err := clientsdk.Config{Token: c.token, TokenFile: c.tokenFile}.Credentials()
	if err != nil {
		return &exitError{exitUsage, err}
	}
	c.token, c.tokenFile = credentials.Token(), ""
	return nil
}

// hasPin reports whether the token names a CA, so that its cluster speaks HTTPS.
func (c *connection) hasPin() bool {
	credentials, err := clientsdk.Config{Token: c.token, TokenFile: c.tokenFile}.Credentials()
	if err != nil {
		return false // openClient reports it
	}
	credential, err := wire.ParseCredential(credentials.Token())
	return err == nil && !credential.Pin.IsZero()
}

// withHTTPS turns an http URL into an https one.
func withHTTPS(endpoint string) string { return strings.Replace(endpoint, "http://", "https://", 1) }

// trimAll removes the spaces around each text, and drops empty texts.
func trimAll(list []string) (kept []string) {
	for _, s := range list {
		if s = strings.TrimSpace(s); s != "" {
			kept = append(kept, s)
		}
	}
	return kept
}

// addPreRun lets f run before the command, after all functions that were added
// earlier.
func addPreRun(cmd *cobra.Command, f func(*cobra.Command) error) {
	earlier := cmd.PreRunE
	cmd.PreRunE = func(cmd *cobra.Command, args []string) error {
		if earlier != nil {
			if err := earlier(cmd, args); err != nil {
				return err
			}
		}
		return f(cmd)
	}
}

func (c *connection) clientConfig() clientsdk.Config {
	return clientsdk.Config{
		Endpoints:      c.addr,
		Namespace:      c.ns,
		Token:          c.token,
		TokenFile:      c.tokenFile,
		CACert:         c.caCert,
		RequestTimeout: c.timeout,
		Logger:         c.log,
		Retry:          clientsdk.Retry{Tries: max(3, len(c.addr))},
	}
}

// openClient returns a client that the caller must close.
func (c *connection) openClient() (*clusterClient, error) { return newClusterClient(c.clientConfig()) }

func newClusterClient(config clientsdk.Config) (*clusterClient, error) {
	client, err := clientsdk.New(config)
	if err != nil {
		return nil, &exitError{exitUsage, err}
	}
	return &clusterClient{client}, nil
}

// clusterClient is the SDK's client with the requests that several commands make.
type clusterClient struct{ *clientsdk.Client }

// close drops the error of Close, which is always nil.
func (r *clusterClient) close() { _ = r.Close() }

// clientRequest is one HTTP request to the cluster.
type clientRequest struct {
	method string // GET unless set
	path   string
	query  url.Values
	body   any // sent as JSON unless nil
}

// sendRequest returns the body and the header of the answer.
func (r *clusterClient) sendRequest(ctx context.Context, q clientRequest) ([]byte, http.Header, error) {
	method := q.method
	if method == "" {
		method = http.MethodGet
	}
	return r.Do(ctx, method, q.path, q.query, q.body, nil)
}

// warnStaleAfter is the age from which an answer gets a warning. A follower that
// reaches the leader is a fraction of a second behind.
const warnStaleAfter = 2 * time.Second

// warnOfStaleness prints a warning if the header of an answer says that the
// answer is old. A node that is cut off from the leader still answers, and
// nothing else in its answer shows that.
func warnOfStaleness(w io.Writer, header http.Header) {
	ms, err := strconv.ParseInt(header.Get(wire.HeaderStaleness), 10, 64)
	if err == nil && ms >= warnStaleAfter.Milliseconds() {
		fmt.Fprintf(w, "rollcall: this may be out of date: %s last heard from the leader %s ago\n",
			printable(header.Get(wire.HeaderNode)), formatMilliseconds(ms))
	}
}

// requestJSON sends a request and returns the answer decoded into a new T, and
// its body.
func requestJSON[T any](ctx context.Context, r *clusterClient, q clientRequest) (*T, []byte, error) {
	body, _, err := r.sendRequest(ctx, q)
	if err != nil {
		return nil, nil, err
	}
	v, err := decodeAnswer[T](body)
	return v, body, err
}

// decodeAnswer decodes the body of an answer into a new T.
func decodeAnswer[T any](body []byte) (*T, error) {
	v := new(T)
	if err := json.Unmarshal(body, v); err != nil {
		return nil, fmt.Errorf("decode the answer: %w", err)
	}
	return v, nil
}

// leasePath returns the URL path of a lease. It does not check the id: the node
// does, and refuses wrong ones.
func leasePath(id string, rest string) string {
	return wire.PathLeases + "/" + url.PathEscape(id) + rest
}

// consistency holds the flags that say how fresh an answer must be.
type consistency struct {
	level       string
	minRevision uint64
	maxStale    time.Duration
}

func (c *consistency) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&c.level, "consistency", "", "how fresh the answer must be: local (the default), leader or linearizable")
	f.Uint64Var(&c.minRevision, "min-revision", 0, "wait until the answering node has applied this revision")
	f.DurationVar(&c.maxStale, "max-stale", 0, "fail if the answer would be older than this")
}

func (c *consistency) addToQuery(q url.Values) {
	setUnlessEmpty(q, "consistency", c.level)
	if c.minRevision != 0 {
		q.Set("min_revision", strconv.FormatUint(c.minRevision, 10))
	}
	if c.maxStale != 0 {
		q.Set("max_stale_ms", fmt.Sprint(c.maxStale.Milliseconds()))
	}
}

// sleep waits for d or until ctx is done.
func sleep(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}

// splitAddress parses HOST:PORT, HOST or :PORT. An IPv6 address may have brackets, and must
// have them with a port. The SDK also accepts other addresses, such as URLs; here such a
// text is most likely a mistake.
func splitAddress(s string) (host string, port int, err error) {
	s = strings.TrimSpace(s)
	if ip, err := netip.ParseAddr(wire.BareHost(s)); err == nil {
		return ip.String(), 0, nil
	}
	if !strings.Contains(s, ":") {
		return s, 0, nil
	}
	host, text, err := net.SplitHostPort(s)
	if err != nil {
		return "", 0, usageErrorf("address %q: want HOST:PORT, HOST or :PORT", s)
	}
	n, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return "", 0, usageErrorf("address %q: want a port of 0 to 65535", s)
	}
	return host, int(n), nil
}
