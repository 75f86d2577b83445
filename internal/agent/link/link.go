// Package link connects an agent to the cluster. It holds the lease of the machine, copies the
// records of the agent's node to the cluster, and follows the catalog.
package link

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/loglimit"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/internal/protocol/hostname"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// Config configures a Link.
type Config struct {
	Client    *clientsdk.Client // its namespace is the served one
	Namespace string            // of the Client, for messages; "" is the default namespace

	Node, Address, Datacenter string
	Version                   string // of the program
	Host                      string // the machine's own name, which may differ from Node
	// Dir keeps what a restarted agent needs to continue its lease. Only one process may use it at
	// a time. With "", a restarted agent waits until its old lease has expired.
	Dir string
	// Boot identifies this boot of the machine. An agent continues a lease only with the same value,
	// which keeps the clone of a machine from taking it. It may be "".
	Boot string
	TTL  time.Duration // of the machine lease
	// KeepDead is how long the node stays in the catalog after that lease has expired.
	KeepDead time.Duration

	// Published returns the records as the cluster shall have them. A record that has not changed
	// keeps its pointer.
	Published func() catalog.Snapshot
	// ForgetRetired gets a Snapshot.Retired that is not empty, when the cluster has had it.
	ForgetRetired func(map[string]*catalog.Service)
	// Findings returns pairs for the meta of the machine lease, where "" removes one. Snapshot.Changed
	// also announces their changes.
	Findings func() map[string]string
	Logger   *slog.Logger
}

// Link is the connection of an agent to the cluster. Run and Follow must both be running.
type Link struct {
	config   Config
	log      *logger
	machine  *machine
	copier   *copier
	follower *follower
	cuts     cuts
	meta     meta
	ready    chan struct{}
}

// Stats describes the state of a Link.
type Stats struct {
	Connected bool          // the machine lease is certainly held
	InSync    bool          // the cluster has all records as they are
	Failures  uint64        // attempts to copy records that failed or were refused
	Staleness time.Duration // how old the catalog may be
}

// New returns a Link. It sends no request.
func New(config Config) (*Link, error) {
	if config.Client == nil || config.Published == nil || config.Node == "" {
		return nil, errors.New("a link needs a client, a node and its records")
	}
	if config.TTL < wire.MinTTL || config.TTL > wire.MaxTTL {
		return nil, fmt.Errorf("--ttl must be between %v and %v", wire.MinTTL, wire.MaxTTL)
	}
	log := &logger{Logger: cmp.Or(config.Logger, slog.New(slog.DiscardHandler)), limit: loglimit.New(time.Minute, 256)}
	l := &Link{config: config, log: log, ready: make(chan struct{})}
	l.meta.changed = make(chan struct{}, 1)
	l.meta.set(metaAddress, config.Address)
	l.meta.set(catalog.MetaVersion, config.Version)
	if !strings.EqualFold(config.Host, config.Node) { // so that the cluster finds the machine of other leases on this host
		l.meta.set(hostname.MetaKey, config.Host)
	}
	l.copier = newCopier(config, log, &l.meta)
	l.copier.copyFindings() // a lease that began without them would end their incidents
	l.machine = newMachine(config, log, &l.cuts, l.copier)
	l.follower = newFollower(config.Client, log, &l.cuts, l.copier.observe)
	return l, nil
}

// Run holds the machine lease and copies the records until ctx ends. Then it releases the lease
// and returns nil. It returns an error if the cluster refuses the agent before its first copy, or
// if another agent has the name.
func (l *Link) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	announced := make(chan struct{})
	go func() {
		defer close(announced)
		if await(ctx, l.copier.copied) && await(ctx, l.follower.listed) && l.readBack(ctx) {
			close(l.ready)
		}
	}()
	defer func() { cancel(); <-announced }()

	err := l.checkCluster(ctx)
	for err == nil {
		err = l.machine.hold(ctx, func(held context.Context, epoch uint64) error {
			defer l.withdraw(ctx, epoch)
			return l.copier.run(held, epoch)
		})
		if !l.copier.isFatal(err) && ctx.Err() == nil {
			l.log.warn("the agent has no lease and registers again", "", err)
			err = backoff.Wait(ctx, backoff.HalfJitter(min(l.config.TTL/3, time.Second)))
		}
	}
	if ctx.Err() != nil {
		return nil
	}
	return l.explain(err)
}

// readBack waits until the agent's view has its own records, and returns false if ctx ends first.
// The first catalog is usually older than the first copy, and so lacks them.
func (l *Link) readBack(ctx context.Context) bool {
	for failures := 0; backoff.Sleep(ctx, retryPause(failures, l.config.TTL)); failures++ {
		if err := l.Flush(ctx); err == nil || errors.As(err, new(Refusals)) {
			return true
		}
	}
	return false
}

// withdraw removes a node with KeepDead if ctx has ended for a stop, so that it is not taken for dead.
func (l *Link) withdraw(ctx context.Context, epoch uint64) {
	if l.config.KeepDead == 0 || ctx.Err() == nil || errors.Is(context.Cause(ctx), ErrRestart) {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), min(leaveLimit, l.config.TTL/2))
	defer cancel()
	err := newReplica(l.config, l.log, epoch).send(ctx, []change{{key: catalog.NodeKey(l.config.Node)}})
	if err != nil {
		l.log.warn("the agent cannot remove its node, which stays in the catalog as critical", "", err)
	}
}

// checkCluster waits until a node responds, and returns an error if the agent does not fit the cluster.
func (l *Link) checkCluster(ctx context.Context) error {
	for failures := 1; ; failures++ {
		var c wire.Catalog
		_, _, err := l.config.Client.Do(ctx, http.MethodGet, wire.PathCatalog, nil, nil, &c)
		switch {
		case err != nil && (isPermanent(err) || ctx.Err() != nil):
			return err
		case err != nil:
			l.log.warn("the agent cannot reach the cluster; retrying", "", err)
		case !strings.EqualFold(c.Datacenter, l.config.Datacenter):
			return fmt.Errorf("the cluster is the datacenter %q, not %q: start the agent with --consul-datacenter %[1]s", c.Datacenter, l.config.Datacenter)
		case strings.EqualFold(c.SharedNode, l.config.Node):
			return fmt.Errorf("%q is the name of the servers' shared node: choose another one with --node", l.config.Node)
		default:
			return nil
		}
		if err := backoff.Wait(ctx, retryPause(failures, l.config.TTL)); err != nil {
			return err
		}
	}
}

// isPermanent tells whether the agent's settings have to change before the request can succeed.
func isPermanent(err error) bool {
	if p, ok := errors.AsType[*wire.Problem](err); ok {
		if hasEnded(err) || servesNoAgents(err) {
			return false
		}
		return p.Status/100 == 4 && !p.Retryable
	}
	var untrusted *tls.CertificateVerificationError
	return errors.As(err, &untrusted) || errors.Is(err, transport.ErrNotHTTPS)
}

// servesNoAgents tells whether a node has refused a request because its own Consul settings are invalid.
func servesNoAgents(err error) bool { return errors.Is(err, wire.CodeNotFound) }

// hasEnded tells whether a request was refused because the machine lease has ended.
func hasEnded(err error) bool {
	return errors.Is(err, wire.CodeLeaseEnded) || errors.Is(err, wire.CodeSuperseded) || errors.Is(err, wire.CodeLeaseNotFound)
}

// explain adds the remedy to an error that ends Run.
func (l *Link) explain(err error) error {
	switch {
	case errors.Is(err, errNameTaken):
		return fmt.Errorf("node %s: %w: stop that one, or choose another name with --node", l.config.Node, err)
	case clientsdk.IsDenied(err):
		return fmt.Errorf("the cluster does not admit the agent: %w\nPut the output of this command into ROLLCALL_TOKEN, or first replace '*' by a --service for each of the agent's services: "+
			"rollcall token create --role service --ns %s --id %s --service '*'",
			err, cmp.Or(l.config.Namespace, wire.DefaultNS), catalog.MachineID(l.config.Node))
	}
	return err
}

// Ready returns a channel that is closed when the cluster has all records that it accepts, and apply
// has had a catalog with them.
func (l *Link) Ready() <-chan struct{} { return l.ready }

// Unready returns nil once Ready is closed. Until then, its error names the latest obstacle.
func (l *Link) Unready() error {
	if notify.Closed(l.ready) {
		return nil
	}

	const waiting = "the agent has not registered its node with the cluster yet"
	if obstacle := l.log.obstacle.Load(); obstacle != nil {
		return fmt.Errorf("%s: %s", waiting, *obstacle)
	}
	return errors.New(waiting)
}

// SetAddress changes the address in the meta of the machine lease.
func (l *Link) SetAddress(address string) { l.meta.set(metaAddress, address) }

// SetProblem shows a standing problem of a part of the agent, such as "docker", in the meta of the
// machine lease, where rollcall doctor finds it. An empty text clears it. Each change of the text
// is an event for all agents, so it must have no time or counter of attempts.
func (l *Link) SetProblem(part, text string) { l.meta.set(catalog.MetaProblem+part, text) }

// Refused returns the records that the cluster refuses, and a channel that is closed when these
// may have changed. The caller must not change the map.
func (l *Link) Refused() (map[string]error, <-chan struct{}) {
	l.copier.mu.Lock()
	defer l.copier.mu.Unlock()
	return l.copier.refused, l.copier.attempted.Next()
}

// RetryRefused has the refused records sent again without their pause. Flush waits for that.
func (l *Link) RetryRefused() {
	l.copier.mu.Lock()
	defer l.copier.mu.Unlock()
	if l.copier.retry = len(l.copier.refused) > 0; l.copier.retry {
		notify.Wake(l.copier.wake)
	}
}

// Fault returns why Contact reports no leader, or nil if it reports one.
func (l *Link) Fault() error { return l.follower.fault() }

// Stats returns the current state.
func (l *Link) Stats() Stats {
	s := Stats{Connected: l.machine.isHeld()}
	s.InSync, s.Failures = l.copier.stats()
	s.InSync = s.InSync && s.Connected
	_, s.Staleness, _ = l.Contact()
	return s
}

// Follow passes the catalog to apply until ctx ends: everything with replace, and then its changes.
// apply is called by one goroutine at a time, and never with a part of a transaction.
func (l *Link) Follow(ctx context.Context, apply func(c wire.Catalog, replace bool)) {
	l.follower.run(ctx, apply)
}

// Contact tells whether the link reaches a node that has a leader, and how old the catalog may be.
// known is false until apply has had a catalog.
func (l *Link) Contact() (leader bool, staleness time.Duration, known bool) {
	return l.follower.contact()
}

// CatchUp returns when apply has had every write that was acknowledged before the call.
func (l *Link) CatchUp(ctx context.Context, linearizable bool) error {
	return l.follower.catchUp(ctx, demand{leader: true, linearizable: linearizable})
}

// Flush returns when the cluster has the published records, and apply has had them. If the cluster
// has all but some that it refuses, the error is a Refusals.
func (l *Link) Flush(ctx context.Context) error {
	if err := l.Fault(); err != nil {
		return err
	}
	revision, refused, err := l.copier.flush(ctx)
	if err == nil {
		err = l.follower.reach(ctx, revision)
	}
	if err == nil && len(refused) > 0 {
		return refused
	}
	return err
}

// Relay sends a request to the cluster, and returns when apply has had what it changed. It returns
// the result even if that wait fails, because the request has taken effect.
func (l *Link) Relay(ctx context.Context, r wire.Relay) (wire.RelayResult, error) {
	var result wire.RelayResult
	if _, _, err := l.config.Client.Do(ctx, http.MethodPost, wire.PathCatalogRelay, nil, r, &result); err != nil {
		return wire.RelayResult{}, err
	}
	if r.Method != http.MethodGet {
		_ = l.follower.reach(ctx, result.Revision)
	}
	return result, nil
}

// retryPause returns the pause after that many failures in a row. It stays well below the TTL.
func retryPause(failures int, ttl time.Duration) time.Duration {
	return backoff.HalfJitter(backoff.Exponential{First: 100 * time.Millisecond, Max: min(ttl/4, 4*time.Second)}.Delay(failures))
}

// await tells whether ch was closed before ctx ended.
func await(ctx context.Context, ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	case <-ctx.Done():
		return false
	}
}

// logger keeps faults that last from filling the log.
type logger struct {
	*slog.Logger
	limit    *loglimit.Limiter
	obstacle atomic.Pointer[string] // the latest warning or cause of a wait, also if it was not logged
}

// noteObstacle records what may keep the agent from being ready. err may be nil.
func (l *logger) noteObstacle(message string, err error) {
	if err != nil {
		message += ": " + err.Error()
	}
	l.obstacle.Store(&message)
}

// warn logs a message at most once a minute for each key of a record, which may be "". It tells
// whether it did.
func (l *logger) warn(message, key string, err error) bool {
	l.noteObstacle(message, err)
	if _, due := l.limit.Allow(message + key); !due {
		return false
	}
	if key == "" {
		l.Warn(message, "error", err)
	} else {
		l.Warn(message, "record", key, "error", err)
	}
	return true
}
