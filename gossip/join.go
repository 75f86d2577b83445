package gossip

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/demote"
	"github.com/rollcall/rollcall/internal/lib/loglimit"
	"github.com/rollcall/rollcall/internal/lib/sorting"
)

// How often this node tries to join others.
const (
	joinWaitMin  = 500 * time.Millisecond // first pause while this node sees no other one
	joinWaitMax  = 5 * time.Second        // longest pause while this node sees no other one
	rejoinEvery  = 30 * time.Second       // while some configured or dead node is missing
	checkEvery   = time.Second            // how often to look for conflicts, and whether this node is alone again
	maxDeadTried = 8                      // number of dead nodes that are contacted in one attempt
)

// placeholder replaces the name of a node that is not known yet. memberlist requires a
// name before each address if names are required, and does not use this one.
const placeholder = "join"

// joiner contacts the configured nodes, at first and whenever nodes are missing.
type joiner struct {
	addrs       []string
	resolver    Resolver
	self        string // ip:port of this node
	table       *processTable
	join        func(addrs []string) (int, error) // Memberlist.Join
	warn        *loglimit.Limiter
	mismatches  *mismatchLog
	config      *Config
	onAttempted func() // called after every address was tried once

	// recheck is set when the warning about an unresolved name was demoted. The name may be
	// mistyped, so it is looked up again even if no node is missing.
	recheck atomic.Bool
}

// run tries to join at once. While this node sees no other one, it tries again after
// short pauses, and while some node is missing, every rejoinEvery. After a long
// partition the two sides have forgotten each other, and only these attempts bring them
// together again.
func (j *joiner) run(ctx context.Context) {
	delays, failures := backoff.Exponential{First: joinWaitMin, Max: joinWaitMax}, 0
	j.joinMissing(ctx)
	j.onAttempted()
	for ; ctx.Err() == nil; j.joinMissing(ctx) {
		if j.isAlone() {
			failures++
			backoff.Sleep(ctx, backoff.Jitter(delays.Delay(failures), 8)) // nodes that start together drift apart
			continue
		}
		failures = 0
		j.waitUntilRejoin(ctx)
	}
}

// waitUntilRejoin waits until the next attempt to find missing nodes is due, or until
// this node is alone.
func (j *joiner) waitUntilRejoin(ctx context.Context) {
	for slept := time.Duration(0); slept < rejoinEvery && !j.isAlone(); slept += checkEvery {
		if !backoff.Sleep(ctx, checkEvery) {
			return
		}
	}
}

func (j *joiner) isAlone() bool { return j.countLive() == 0 }

// countLive returns how many other nodes are live.
func (j *joiner) countLive() int {
	n := 0
	for _, m := range j.table.members() {
		if m.Live() {
			n++
		}
	}
	return n
}

// joinMissing contacts all nodes that may be missing. It does so at the same time,
// because a node that is down takes the whole time-out.
func (j *joiner) joinMissing(ctx context.Context) {
	if ctx.Err() != nil {
		return
	}
	gone := j.table.deadAddrs(j.config.Local.Node, maxDeadTried)
	recheck := j.recheck.Swap(false)
	if !recheck && j.countLive()+1 >= len(j.addrs) && len(gone) == 0 && !j.isAlone() {
		return
	}
	var wg sync.WaitGroup
	for _, addr := range j.addrs {
		wg.Go(func() { j.joinAddrs(ctx, j.resolve(ctx, addr)) })
	}
	wg.Go(func() { j.joinAddrs(ctx, gone) })
	wg.Wait()
}

// joinAddrs contacts the addresses one after the other. Each may take memberlist's
// whole time-out, even if ctx ends.
func (j *joiner) joinAddrs(ctx context.Context, addrs []string) {
	for _, addr := range addrs {
		if ctx.Err() != nil {
			return
		}
		if addr == j.self {
			continue // --join may include this node
		}
		if _, err := j.join([]string{placeholder + "/" + addr}); err != nil && !j.mismatches.explainError(addr, err.Error()) {
			j.logUnjoined(addr, err)
		}
	}
}

// logUnjoined logs why a node was not joined. That matters only while this node sees no
// other one: then --join may be wrong, or the others do not run.
func (j *joiner) logUnjoined(addr string, err error) {
	level := slog.LevelDebug
	if j.isAlone() {
		if _, ok := j.warn.Allow("join " + addr); ok {
			level = slog.LevelInfo
		}
	}
	if first := errors.Unwrap(err); first != nil {
		err = first // memberlist returns a list of errors, with line feeds in its text
	}
	j.config.Logger.Log(context.Background(), level, "cannot join a node; if it is running, check --join and that its gossip port is reachable", "addr", addr, "error", err)
}

// resolve returns the present ip:port addresses for an entry of Join.
func (j *joiner) resolve(ctx context.Context, addr string) []string {
	var ips []netip.Addr
	host, port, err := splitAddr(addr, DefaultPort)
	if err == nil {
		ips, err = lookupIPs(ctx, j.resolver, host)
	}
	if err != nil {
		j.warnUnresolved(ctx, addr, err)
		return nil
	}
	j.warn.Forget(addr)
	list := make([]string, len(ips))
	for i, ip := range ips {
		list[i] = net.JoinHostPort(ip.String(), strconv.Itoa(port))
	}
	return list
}

func (j *joiner) warnUnresolved(ctx context.Context, addr string, err error) {
	if ctx.Err() != nil {
		return
	}

	const message = "cannot resolve a join address; check --join and the DNS of this machine (the node will try again)"
	reason := demote.Reason(j.config.Logger, message)
	if reason != "" {
		j.recheck.Store(true)
	}
	if _, ok := j.warn.Allow(addr + reason); ok {
		j.config.Logger.Warn(message, "join", addr, "error", err)
	}
}

const lookupTimeout = 5 * time.Second

// splitAddr splits host[:port].
func splitAddr(addr string, defaultPort int) (host string, port int, err error) {
	if ip, err := netip.ParseAddr(addr); err == nil {
		return ip.String(), defaultPort, nil
	}
	host, service, err := net.SplitHostPort(addr)
	if err != nil {
		if bad, ok := errors.AsType[*net.AddrError](err); ok && bad.Err == "missing port in address" {
			return addr, defaultPort, nil
		}
		return "", 0, err
	}
	n, err := strconv.ParseUint(service, 10, 16)
	if err != nil {
		return "", 0, fmt.Errorf("port %q of %q is not a number up to 65535", service, addr)
	}
	return host, int(n), nil
}

// lookupIPs returns the IP addresses of a host. IPv4 addresses come first, because
// containers and mixed networks reach them most reliably.
func lookupIPs(ctx context.Context, r Resolver, host string) ([]netip.Addr, error) {
	if ip, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{ip.Unmap()}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	texts, err := r.LookupHost(ctx, host)
	if err != nil {
		return nil, err
	}
	ips := make([]netip.Addr, 0, len(texts))
	for _, s := range texts {
		if ip, err := netip.ParseAddr(s); err == nil {
			ips = append(ips, ip.Unmap())
		}
	}
	if len(ips) == 0 {
		return nil, fmt.Errorf("%q has no address", host)
	}
	sorting.StableFunc(ips, func(a, b netip.Addr) int { return a.BitLen() - b.BitLen() })
	return ips, nil
}

// bindAddr resolves the address to listen on. memberlist accepts IP addresses only, and
// would listen on all addresses for anything else.
func bindAddr(ctx context.Context, c *Config) (ip string, port int, err error) {
	host, port, err := splitAddr(c.Bind, DefaultPort)
	if err != nil {
		return "", 0, fmt.Errorf("gossip address: %w", err)
	}
	if host == "" {
		return "0.0.0.0", port, nil
	}
	ips, err := lookupIPs(ctx, c.Resolver, host)
	if err != nil {
		return "", 0, fmt.Errorf("gossip address %q does not resolve: %w", c.Bind, err)
	}
	return ips[0].String(), port, nil
}

// advertiseAddr resolves the address to announce. "" leaves the choice to the
// transport.
func advertiseAddr(ctx context.Context, c *Config, bound int) (ip string, port int, err error) {
	if c.Advertise == "" {
		return "", bound, nil
	}
	host, port, err := splitAddr(c.Advertise, bound)
	if err != nil {
		return "", 0, fmt.Errorf("advertised address: %w", err)
	}
	ips, err := lookupIPs(ctx, c.Resolver, host)
	if err != nil {
		return "", 0, fmt.Errorf("advertised address %q does not resolve (give an IP address, or a name that this machine resolves too): %w", host, err)
	}
	return ips[0].String(), port, nil
}

// AwaitAdvertised returns the address that Open would announce for host. While the name does
// not resolve it retries every second and warns once a minute. The only error is ctx.Err().
func AwaitAdvertised(ctx context.Context, r Resolver, host string, logger *slog.Logger) (netip.Addr, error) {
	const message = "waiting for the --advertise name to resolve; if this lasts, check the name and this machine's DNS (a headless Kubernetes service needs publishNotReadyAddresses)"
	warn := loglimit.New(warnInterval, maxWarnSubjects)
	for {
		ips, err := lookupIPs(ctx, r, host)
		if err == nil {
			return ips[0], nil
		}
		if _, ok := warn.Allow(host + demote.Reason(logger, message)); ok && ctx.Err() == nil {
			logger.Warn(message, "advertise", host, "error", err)
		}
		if !backoff.Sleep(ctx, checkEvery) {
			return netip.Addr{}, ctx.Err()
		}
	}
}
