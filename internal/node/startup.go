package node

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/demote"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/node/lifecycle"
)

// OpenWhenResolved is Open after waiting until the advertised name resolves: the DNS record of a
// pod appears some time after its start. It reports invalid settings without waiting, and
// returns ctx.Err() if ctx ends first.
func OpenWhenResolved(ctx context.Context, cfg config.Config, resolver gossip.Resolver) (n *Node, err error) {
	if err := config.CheckValues(cfg); err != nil {
		return nil, err
	}
	full := cfg
	full.SetDefaults()
	var (
		port startupPort
		opts options
	)
	defer func() { port.release(n) }()
	if full.Advertise != "" {
		if host, _, _ := net.SplitHostPort(full.HTTPAddr); host != full.Advertise {
			port.open(ctx, cfg)
		}
		ip, err := gossip.AwaitAdvertised(ctx, resolver, full.Advertise, demote.New(full.Logger, lifecycle.New().Explain))
		if err != nil {
			return nil, err
		}
		// A second lookup could reach a DNS server that still caches the failure.
		opts.advertisedIP = ip.String()
		cfg.ReplaceHost(full.Advertise, opts.advertisedIP)
	}
	if port.open(ctx, cfg); port.listener != nil {
		cfg.HTTPListener = port.listener
	}
	return open(cfg, opts)
}

// startupQuiet is how long connections wait for a starting node before they get the responses of
// Config.StartupHandler. Most starts take less, and a probe's timeout is at least a second.
const startupQuiet = 500 * time.Millisecond

// startupPort is the HTTP port while the node waits for its name and loads its data. The node
// takes over the same socket, so no connection is refused in between.
type startupPort struct {
	listener *net.TCPListener // nil until the port is open
	stop     func()           // ends the responses, and leaves the listener open
}

// open opens the port, unless it is open or cannot be opened: its address may be the name for
// which the node waits, and Open reports every other reason.
func (p *startupPort) open(ctx context.Context, cfg config.Config) {
	if p.listener != nil || cfg.StartupHandler == nil || cfg.HTTPListener != nil {
		return
	}
	cfg.SetDefaults()
	log := cfg.Logger.With("part", "api")
	cfg.Logger = slog.New(slog.DiscardHandler) // Open logs the same
	credentials, err := cfg.LoadCredentials(nil)
	if err != nil {
		return
	}
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", cfg.HTTPAddr)
	if err != nil {
		return
	}
	p.listener, _ = l.(*net.TCPListener)
	server, lent := api.StartupServer(&lentListener{TCPListener: p.listener}, credentials.ListenerConfig(), http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(wire.HeaderNode, cfg.NodeID)
		cfg.StartupHandler.ServeHTTP(w, r)
	}), log)
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		if backoff.Sleep(ctx, startupQuiet) {
			_ = server.Serve(lent) // retries temporary errors itself
		}
	}()
	p.stop = func() {
		cancel()
		finishing, cancel := context.WithTimeout(context.WithoutCancel(ctx), startupQuiet)
		defer cancel()
		_ = server.Shutdown(finishing)
		_ = server.Close()
		<-done
		_ = p.listener.SetDeadline(time.Time{}) // fails only if Open has closed it
	}
}

// release hands the port to the node, or closes it if there is none.
func (p *startupPort) release(n *Node) {
	if p.listener == nil {
		return
	}
	if p.stop(); n == nil {
		_ = p.listener.Close() // Open may have closed it
	}
}

// lentListener is a listener whose Close only interrupts Accept, by a deadline.
type lentListener struct {
	*net.TCPListener
	closed atomic.Bool
}

func (l *lentListener) Accept() (net.Conn, error) {
	conn, err := l.TCPListener.Accept()
	if err != nil && l.closed.Load() {
		return nil, net.ErrClosed
	}
	return conn, err
}

func (l *lentListener) Close() error {
	l.closed.Store(true)
	if err := l.SetDeadline(time.Now()); !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}
