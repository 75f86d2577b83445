// Package agent runs `rollcall agent`: the Consul API for the programs of one machine. It connects
// the node's records (package state) and the cluster (package link) to package consul.
package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/netutil"

	"github.com/rollcall/rollcall/api/consul"
	"github.com/rollcall/rollcall/api/dns"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/agent/docker"
	"github.com/rollcall/rollcall/internal/agent/link"
	"github.com/rollcall/rollcall/internal/agent/probe"
	"github.com/rollcall/rollcall/internal/agent/state"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/service"
)

// Limits of the agent's port.
const (
	maxWaiters     = 4096 // blocking queries
	maxConnections = 2 * maxWaiters
	maxHeaderBytes = 16 << 10
	requestTimeout = 30 * time.Second // a blocking query extends it
	idleTimeout    = 2 * time.Minute
	finishWithin   = 2 * time.Second // for requests that are under way at the end
)

// Config configures an Agent. Only Transports, Address, Meta, Services, SecretsDir, Token, Hosts, Docker and DNS may be empty.
type Config struct {
	Client    *clientsdk.Client
	Endpoints []string // of the Client; needed without an Address
	// Transports are those of the Client. Their connections are dead once the address has changed.
	Transports []http.RoundTripper
	Namespace  string
	Datacenter string
	Version    string // of the program

	Node, Address string // name and address of the catalog node; without an address it follows that of the machine
	Meta          map[string]string
	TTL           time.Duration // of the machine's lease
	KeepDead      time.Duration // see link.Config; may be 0
	Dir           string
	Services      string // a file or a directory
	ScriptChecks  bool   // lets its checks run commands
	SecretsDir    string // has the values of their headers
	Docker        docker.Options
	// KeepListed leaves the lease to the next agent with this Dir, unless the containers stop too.
	// That agent also continues the lease after a reboot.
	KeepListed bool

	ConsulAddr string
	Token      string   // that clients must send
	Hosts      []string // under which clients may reach the port
	// HasClusterToken says that the Client has a token. Without Token or Insecure, the port then refuses writes.
	HasClusterToken bool
	// Insecure serves everybody who reaches the port, if there is no Token.
	Insecure bool

	MonitorAddr string // serves only the probes and the metrics, to everybody; off if empty

	DNS dns.Config // its Addr, Zone, TTL and Recursors; off without an Addr

	Logger *slog.Logger
}

// Agent is a running agent.
type Agent struct {
	cfg      Config
	store    *state.Store
	link     *link.Link
	api      *consul.Agent
	metrics  *metrics
	listener net.Listener
	monitor  *service.Monitor       // nil if it is off
	closed   *closedPort            // nil if the port accepts writes
	docker   *docker.Watcher        // nil if it is off
	dns      *dns.Server            // nil if it is off
	address  atomic.Pointer[string] // of the machine, which may move
	locator  *locator               // nil if the address is given

	commands commandList
	senders  senderList

	reloads    sync.Mutex // guards mayBeEmpty
	mayBeEmpty []string   // the service files that have been empty since the start; nil before it
}

// Open binds the port and loads the node's records. It does not need the cluster. The caller
// must call Run.
func Open(ctx context.Context, cfg Config) (_ *Agent, err error) {
	a := &Agent{}
	if cfg.Address == "" {
		a.locator = newLocator(cfg.Endpoints)
		if cfg.Address, err = a.locator.find(ctx, cfg.Client); err != nil {
			return nil, err
		}
	}
	a.cfg = cfg
	a.address.Store(&cfg.Address)
	f, err := readServices(cfg) // the store probes while it opens
	if err != nil {
		return nil, err
	}
	a.commands.set(f.commands)
	a.senders.set(f.findSenders())
	// The port comes first, so that a pass that is sent while the store opens waits instead of failing.
	if a.listener, err = net.Listen("tcp", cfg.ConsulAddr); err != nil {
		return nil, fmt.Errorf("listen for the Consul API on %s: %w; stop the process that uses it, or choose another --consul-addr", cfg.ConsulAddr, err)
	}
	a.store, err = state.Open(state.Config{
		Dir:            cfg.Dir,
		Node:           cfg.Node,
		Address:        cfg.Address,
		Meta:           cfg.Meta,
		Logger:         cfg.Logger,
		Network:        probe.Network{SecretsDir: cfg.SecretsDir},
		MayRun:         a.commands.contains,
		MaySendSecrets: a.senders.contains,
	})
	if err != nil {
		a.listener.Close()
		return nil, err
	}
	defer func() {
		if err != nil {
			a.close()
		}
	}()
	hostname, _ := os.Hostname() // it is optional
	a.link, err = link.New(link.Config{
		Client: cfg.Client, Namespace: cfg.Namespace, Node: cfg.Node, Host: hostname, Address: cfg.Address, Datacenter: cfg.Datacenter, Version: cfg.Version,
		Dir: cfg.Dir, Boot: cfg.bootID(), TTL: cfg.TTL, KeepDead: cfg.KeepDead, Published: a.store.Published, Findings: a.store.Findings, Logger: cfg.Logger,
		ForgetRetired: a.store.ForgetRetired,
	})
	if err != nil {
		return nil, err
	}
	a.metrics = newMetrics(a.store, a.link)
	if err := a.openAPI(hostname); err != nil {
		return nil, err
	}
	if err := a.loadServices(); err != nil {
		return nil, err
	}
	if err := a.openDocker(ctx); err != nil {
		return nil, err
	}
	if err := a.openMonitor(); err != nil {
		return nil, err
	}
	if err := a.openDNS(); err != nil {
		return nil, err
	}
	cfg.Logger.Info("listening for the Consul API", "address", a.Addr(), "node", cfg.Node, "advertise", cfg.Address, "data", cfg.Dir)
	return a, nil
}

// openAPI creates the handler of the Consul API.
func (a *Agent) openAPI(hostname string) (err error) {
	cfg := &a.cfg
	shared := consul.Config{
		Access:     &access{cfg.Token, a.metrics},
		Datacenter: cfg.Datacenter,
		Namespace:  cfg.Namespace,
		MaxWaiters: maxWaiters,
		Logger:     cfg.Logger,
	}
	own := consul.AgentConfig{
		Name:      cfg.Node,
		Local:     a.store,
		Link:      a.link,
		Hosts:     append([]string{cfg.Node, hostname, cfg.Address}, cfg.Hosts...),
		Reload:    a.Reload,
		Published: a.store.Published,
		Refused:   a.link.Refused,
		LastCut:   a.link.LastCut,
		TTL:       cfg.TTL,
	}

	a.closed = newClosedPort(cfg)
	if a.closed != nil {
		own.RefuseWrite = a.closed.refuseWrite
	}

	a.api, err = consul.NewAgent(shared, own)
	return err
}

// isUnguarded reports whether the port has no token, and nobody has accepted that with Insecure.
func (c *Config) isUnguarded() bool { return c.Token == "" && !c.Insecure }

// bootID returns the value for link.Config.Boot.
func (c *Config) bootID() string {
	if c.KeepListed {
		return ""
	}
	return readBootID()
}

func readBootID() string {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id") // Linux only
	return string(id)
}

// move publishes a new address of the machine.
func (a *Agent) move(from, to string) {
	a.cfg.Logger.Info("the address of the machine has changed", "from", from, "advertise", to)
	for _, transport := range a.cfg.Transports {
		(&http.Client{Transport: transport}).CloseIdleConnections()
	}
	a.address.Store(&to)
	a.store.SetAddress(to)
	a.link.SetAddress(to)
}

func (a *Agent) close() {
	a.listener.Close()
	if a.monitor != nil {
		a.monitor.Close()
	}
	if err := a.store.Close(); err != nil {
		a.cfg.Logger.Warn("could not save the states of the checks", "error", err)
	}
}

// Addr returns the address of the Consul API.
func (a *Agent) Addr() string { return a.listener.Addr().String() }

// Ready is closed when the cluster has the node, and the agent's catalog shows it with its services.
func (a *Agent) Ready() <-chan struct{} { return a.link.Ready() }

// Run serves until ctx ends or the agent cannot go on, and then leaves the cluster.
func (a *Agent) Run(ctx context.Context) error {
	defer a.close()
	if a.dns != nil {
		defer a.serveDNS()()
	}
	server := &http.Server{
		Handler: a.routes(), MaxHeaderBytes: maxHeaderBytes,
		ReadTimeout: requestTimeout, WriteTimeout: requestTimeout, IdleTimeout: idleTimeout,
		ErrorLog: slog.NewLogLogger(a.cfg.Logger.Handler(), slog.LevelWarn),
	}
	told := ctx
	if a.cfg.KeepListed {
		ctx = context.WithoutCancel(ctx)
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var (
		running  sync.WaitGroup
		serveErr error
	)
	running.Go(func() { a.store.Run(ctx) })
	running.Go(func() { a.api.Run(ctx) })
	if a.closed != nil {
		setProblem := func(text string) { a.link.SetProblem(catalog.PartClosedPort, text) }
		running.Go(func() { a.closed.report(ctx, a.store.Snapshot, setProblem) })
	}
	if a.docker != nil {
		running.Go(func() { a.docker.Run(ctx) })
	}
	if a.cfg.KeepListed {
		running.Go(func() { a.stopAfterContainers(ctx, told, stop) })
	}
	if a.locator != nil {
		running.Go(func() { a.locator.follow(ctx, a.move) })
	}
	running.Go(func() {
		if err := server.Serve(netutil.LimitListener(a.listener, maxConnections)); !errors.Is(err, http.ErrServerClosed) {
			serveErr = fmt.Errorf("serve the Consul API: %w", err)
			stop(serveErr)
		}
	})
	running.Go(func() {
		<-ctx.Done()
		finishing, cancel := context.WithTimeout(context.WithoutCancel(ctx), finishWithin)
		defer cancel()
		if server.Shutdown(finishing) != nil {
			_ = server.Close()
		}
	})
	err := a.link.Run(ctx)
	stop(err)
	running.Wait()
	return errors.Join(err, serveErr)
}

func (a *Agent) routes() http.Handler {
	mux := a.monitorRoutes(a.api.MayRead)
	mux.Handle("/", a.api)
	return a.namesInDNS().Admit(mux)
}
