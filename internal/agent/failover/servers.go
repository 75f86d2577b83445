package failover

import (
	"context"
	"encoding/json"
	"iter"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/disk"
	"github.com/rollcall/rollcall/internal/lib/textfile"
	"github.com/rollcall/rollcall/internal/sdk/credentials"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

const (
	fileName     = "servers"
	maxFileBytes = 1 << 20

	refreshEvery = 15 * time.Second
	askWithin    = 2 * time.Second
	headStart    = 400 * time.Millisecond // of each server over the next one in a check
	maxAsked     = 5                      // learned servers in one check
)

var (
	// checkPauses are the least times between checks. They stay below the packaged TTL of 5 s, which
	// an agent has to find a new leader.
	checkPauses = backoff.Exponential{First: 250 * time.Millisecond, Max: 2 * time.Second}
	// idlePauses are the times between checks that fail while no request does.
	idlePauses = backoff.Exponential{First: 500 * time.Millisecond, Max: refreshEvery}
)

// Config configures Servers.
type Config struct {
	Client clientsdk.Config // of the agent's client
	Dir    string           // keeps the learned servers
	TTL    time.Duration    // of the machine lease
	Logger *slog.Logger
}

// learned is what the agent knows of its cluster, and the content of its file.
type learned struct {
	Endpoints []string `json:"endpoints"` // for which it was learned, sorted
	ClusterID string   `json:"cluster_id"`
	Servers   []string `json:"servers"` // HOST:PORT
}

// Servers learns the servers of a cluster, and picks a stand-in among them when no endpoint works.
// The agent's client needs Wrap, and Run must be running.
type Servers struct {
	config    Config
	first     sync.Once     // runs begin
	begun     chan struct{} // is closed after that
	suspected chan struct{}

	// Only begin and then Run use these.
	own    []string // URLs of the endpoints; the one that worked last is the first
	scheme string   // of learned servers: https if any endpoint has it
	known  learned
	saved  string // the content of the file

	mu           sync.Mutex // guards the fields below
	ownTransport http.RoundTripper
	token        string          // of the last request
	standIn      *server         // nil while requests go to the endpoints
	working      string          // the host that passed the last check; "" if none did
	route        context.Context // ends when the waiting requests have to go elsewhere
	endRoute     context.CancelFunc
}

// New reads the servers that an earlier process has learned for the same endpoints.
func New(config Config) *Servers {
	s := &Servers{config: config, begun: make(chan struct{}), suspected: make(chan struct{}, 1), scheme: "http://"}
	s.route, s.endRoute = context.WithCancel(context.Background())
	data, _ := textfile.Read(filepath.Join(config.Dir, fileName), maxFileBytes) // without it, they are learned again
	if s.saved = string(data); json.Unmarshal(data, &s.known) != nil {
		s.known = learned{}
	}
	return s
}

// begin precedes the first request, which must not reach an endpoint that another cluster has taken.
func (s *Servers) begin() {
	defer close(s.begun)
	config := s.config.Client
	s.mu.Lock()
	config.Token, config.TokenFile = s.token, "" // the token decides the default scheme
	s.mu.Unlock()
	resolved, err := credentials.Of(config)
	if err != nil || slices.ContainsFunc(resolved.Endpoints(), func(e string) bool { return strings.Count(e, "/") > 2 }) {
		return // only a proxy has a path
	}
	s.own = shuffled(resolved.Endpoints())
	if slices.ContainsFunc(s.own, func(e string) bool { return strings.HasPrefix(e, "https:") }) {
		s.scheme = "https://"
	}
	if endpoints := slices.Sorted(slices.Values(s.own)); !slices.Equal(endpoints, s.known.Endpoints) {
		s.known = learned{Endpoints: endpoints}
	}
	if len(s.known.Servers) > 0 {
		s.check(context.Background(), true)
	}
}

// Run checks the servers now and then, and when requests fail, until ctx ends.
func (s *Servers) Run(ctx context.Context) {
	select {
	case <-s.begun:
	case <-ctx.Done():
		return
	}
	for failures, suspected := 0, false; len(s.own) > 0 && ctx.Err() == nil; {
		next := backoff.Jitter(refreshEvery, 5)
		if failures++; s.check(ctx, suspected) {
			failures = 0
		} else {
			next = backoff.HalfJitter(idlePauses.Delay(failures))
		}
		s.save()
		backoff.Sleep(ctx, backoff.HalfJitter(checkPauses.Delay(failures+1)))
		wake := s.suspected
		if len(s.known.Servers) == 0 { // there is no other place to go
			wake = nil
		}
		select {
		case <-wake:
			suspected = true
		case <-time.After(next):
			suspected = false
		case <-ctx.Done():
		}
	}
}

// Close closes the connections to the stand-in. Run must have returned.
func (s *Servers) Close() {
	if s.standIn != nil {
		s.standIn.client.Close()
	}
}

// report is the response of a server.
type report struct {
	from *server
	wire.CatalogServers
	remote, local netip.AddrPort // of the connection, as the agent sees it
	err           error          // also if the server lacks a leader
}

// check finds a server that works, uses it, and learns from it. It prefers the endpoints.
func (s *Servers) check(ctx context.Context, suspected bool) (found bool) {
	var foreign *report // an endpoint that works, but is not known to belong to the cluster
	clusterLives := false
	for r := range s.askInTurn(ctx) {
		code := transport.CodeOf(r.err)
		_, notIP := netip.ParseAddr(r.from.url.Hostname())
		// An address may pass to another cluster by chance; a name does so because an operator wants it.
		same := r.ClusterID == s.known.ClusterID || r.from.own && (notIP != nil || len(s.known.Servers) == 0)
		busy := r.from.own && (code == wire.CodeRateLimited || code == wire.CodeOverloaded)
		switch {
		case r.err == nil && same, busy && s.standIn == nil:
			s.use(r, suspected)
			return true
		case r.err == nil && r.from.own, busy:
			foreign = &r
		case code == wire.CodeTooStale || code == wire.CodeNoLeader || code == wire.CodeRateLimited || code == wire.CodeOverloaded:
			clusterLives = true
		}
	}
	if foreign != nil && !clusterLives && ctx.Err() == nil { // a new cluster has replaced the known one
		s.use(*foreign, true)
		return true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.working = ""
	return false
}

// askInTurn yields the reports of the endpoints, the stand-in and some learned servers. It asks the
// next one when a report is not taken, or after headStart.
func (s *Servers) askInTurn(ctx context.Context) iter.Seq[report] {
	return func(yield func(report) bool) {
		var others []string
		for _, host := range shuffled(s.known.Servers) {
			if address := s.scheme + host; s.standIn != nil && host == s.standIn.url.Host {
				others = slices.Insert(others, 0, address)
			} else if !slices.Contains(s.own, address) {
				others = append(others, address)
			}
		}
		addresses := slices.Concat(s.own, others[:min(len(others), maxAsked)])
		ctx, cancel := context.WithCancel(ctx)
		var asking sync.WaitGroup
		var opened []*server
		defer func() {
			cancel()
			asking.Wait()
			for _, to := range opened {
				if to != s.standIn {
					to.client.Close()
				}
			}
		}()
		reports := make(chan report, len(addresses))
		for i, waiting := 0, 0; i < len(addresses) || waiting > 0; i++ {
			var next <-chan time.Time
			if i < len(addresses) {
				to, err := s.open(addresses[i], i < len(s.own))
				if err != nil { // the token may not go there in plain text
					continue
				}
				opened, waiting, next = append(opened, to), waiting+1, time.After(headStart)
				asking.Go(func() { reports <- ask(ctx, to) })
			}
			select {
			case r := <-reports:
				if waiting--; !yield(r) {
					return
				}
			case <-next:
			}
		}
	}
}

func ask(ctx context.Context, to *server) report {
	r := report{from: to}
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(c httptrace.GotConnInfo) {
		r.remote, r.local = parseSocket(c.Conn.RemoteAddr().String()), parseSocket(c.Conn.LocalAddr().String())
	}})
	var header http.Header
	_, header, r.err = to.client.Do(ctx, http.MethodGet, wire.PathCatalogServers, url.Values{"max_stale_ms": {"1000"}}, nil, &r.CatalogServers)
	if r.err == nil && header.Get(wire.HeaderLeader) == "" {
		r.err = wire.NewProblem(wire.CodeNoLeader, "the server knows no leader")
	}
	return r
}

// use sends the requests to the server of a report from now on.
func (s *Servers) use(r report, suspected bool) {
	s.learn(r)
	old, standIn := s.standIn, r.from
	if r.from.own {
		standIn = nil
		i := max(slices.Index(s.own, r.from.url.String()), 0)
		s.own[0], s.own[i] = s.own[i], s.own[0]
	}
	switched := (old == nil) != (standIn == nil) || old != nil && old.url.Host != standIn.url.Host
	s.mu.Lock()
	s.standIn, s.working = standIn, r.from.url.Host
	if switched && (suspected || standIn != nil) { // a stand-in that still works may finish its requests
		s.endRoute()
		s.route, s.endRoute = context.WithCancel(context.Background())
	}
	s.mu.Unlock()
	if old != nil {
		old.client.Close()
	}

	switch {
	case !switched:
	case old == nil:
		s.config.Logger.Warn("no address of --addr works, so the agent uses another server of the cluster", "server", r.from.url.Host)
	case standIn == nil:
		s.config.Logger.Info("the agent uses --addr again", "server", r.from.url.Host)
	default: // as after an election, when the new leader is up to date before its followers are
		s.config.Logger.Info("the agent changes the server that it uses in place of --addr", "from", old.url.Host, "server", r.from.url.Host)
	}
}

// learn takes the servers of a report, if the agent reaches that server without a proxy. Behind a proxy, the
// agent may not be meant to reach the nodes. A tunnel has the same loopback address at both ends, but another source.
func (s *Servers) learn(r report) {
	sameMachine := r.remote.Addr().IsLoopback()
	direct := r.remote.IsValid() && r.remote == parseSocket(r.LocalAddr) && (!sameMachine || r.local == parseSocket(r.RemoteAddr))
	switch {
	case r.err != nil:
	case direct:
		servers := slices.DeleteFunc(r.Servers, func(server string) bool {
			host, _, err := net.SplitHostPort(server)
			ip, _ := netip.ParseAddr(host)
			return err != nil || strings.ContainsAny(server, "/@,?#") || !sameMachine && (ip.IsLoopback() || strings.EqualFold(host, "localhost"))
		})
		s.known.ClusterID, s.known.Servers = r.ClusterID, servers[:min(len(servers), wire.MaxCatalogServers)]
	case r.from.own:
		s.known.ClusterID, s.known.Servers = "", nil
	}
}

// save writes the file if it differs. An agent that has never learned a server has none.
func (s *Servers) save() {
	data, _ := json.Marshal(s.known) // it has only strings
	if string(data) == s.saved || s.saved == "" && len(s.known.Servers) == 0 {
		return
	}
	s.saved = string(data)
	if err := disk.WriteFile(filepath.Join(s.config.Dir, fileName), func(f *os.File) error { _, err := f.Write(data); return err }, nil); err != nil {
		s.config.Logger.Warn("the agent cannot store the servers of the cluster, and needs --addr after a restart", "error", err)
	}
}

// parseSocket returns the address of a socket as both its ends see it, or the zero value.
func parseSocket(text string) netip.AddrPort {
	a, _ := netip.ParseAddrPort(text)
	return netip.AddrPortFrom(a.Addr().Unmap().WithZone(""), a.Port())
}

func shuffled(list []string) []string {
	list = slices.Clone(list)
	rand.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	return list
}
