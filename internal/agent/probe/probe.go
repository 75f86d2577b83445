// Package probe runs the health checks of an agent as Consul does, and those of `rollcall run` and
// `rollcall lock` by the same rules. An agent never connects to a link-local address or to the
// metadata service of a cloud.
package probe

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/cmdline"
	"github.com/rollcall/rollcall/internal/sdk/probing"
)

// DefaultTimeout is the timeout of a check that names none.
const DefaultTimeout = 10 * time.Second

// Result is the outcome of one probe.
type Result struct{ Status, Output string }

// Validate returns an error if p cannot be run, or names a refused address.
func Validate(p *catalog.Probe) error {
	if p.TLSWarnDays < 0 || p.TLSWarnDays > 0 && p.HTTP == "" && !p.TCPUseTLS && !p.GRPCUseTLS {
		return errors.New("TLSWarnDays needs a positive number, and HTTP, TCPUseTLS or GRPCUseTLS")
	}
	if len(p.Args) > 0 {
		if p.Args[0] == "" || p.HTTP+p.TCP+p.GRPC+p.DNS != "" {
			return errors.New("want args that begin with a program, and no http, tcp, grpc or dns beside them")
		}
		return nil
	}
	host, err := targetHost(p)
	if err != nil {
		return err
	}
	if err := cmp.Or(validateConditions(p), validateHeaderFiles(p), validateDNS(p)); err != nil {
		return err
	}

	onlyLooksUp := p.DNS != "" && p.DNSServer == ""
	if addr, err := netip.ParseAddr(host); err == nil && !onlyLooksUp {
		return checkAddress(addr)
	}
	return nil
}

// Host returns the name or address that a network check goes to. It returns false for any other check.
func Host(p *catalog.Probe) (host string, isNetwork bool) {
	if p == nil {
		return "", false
	}

	host, err := targetHost(p)
	return host, err == nil
}

func targetHost(p *catalog.Probe) (string, error) {
	target := cmp.Or(p.HTTP, p.TCP, p.GRPC, p.DNS)
	if target == "" || target != p.HTTP+p.TCP+p.GRPC+p.DNS {
		return "", errors.New("want either HTTP, TCP, GRPC or DNS")
	}
	if p.DNS != "" {
		return dnsHost(p)
	}
	if p.HTTP == "" {
		grpcAddr, _, _ := strings.Cut(p.GRPC, "/")
		host, port, _ := net.SplitHostPort(cmp.Or(p.TCP, grpcAddr))
		if _, err := strconv.ParseUint(port, 10, 16); err != nil {
			if strings.Contains(target, "@") {
				target = cmdline.Hidden // a connection string, with its password
			}
			return "", fmt.Errorf("%s is %q: want a host and a port, such as localhost:5432", strings.ToUpper(p.CheckType()), target)
		}
		return host, nil
	}
	u, err := url.Parse(p.HTTP)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		// Without the URL, which may have a password.
		return "", errors.New("HTTP must be an http or https URL, such as http://localhost:8080/health")
	}
	return u.Hostname(), nil
}

// Run probes once. A timeout of 0 is DefaultTimeout.
func (n Network) Run(ctx context.Context, p *catalog.Probe, timeout time.Duration) Result {
	timeout = cmp.Or(timeout, DefaultTimeout)
	config := &tls.Config{ServerName: p.TLSServerName, InsecureSkipVerify: p.TLSSkipVerify, VerifyConnection: n.onHandshake}
	began := time.Now()

	var r Result
	switch {
	case p.TCP != "":
		r = n.runTCP(ctx, p, timeout, config).withResponseTime(p, time.Since(began))
	case p.GRPC != "":
		r = n.runGRPC(ctx, p, timeout, config).withResponseTime(p, time.Since(began))
	case p.DNS != "":
		r = n.runDNS(ctx, p, timeout).withResponseTime(p, time.Since(began))
	default:
		r = n.runHTTP(ctx, p, timeout, config) // its response time leaves out the work on conditions
	}
	r.Output = catalog.CutOutput(r.Output)
	return r
}

func (n Network) runTCP(ctx context.Context, p *catalog.Probe, timeout time.Duration, config *tls.Config) Result {
	tcp, kind := probing.TCP{Addr: p.TCP, Timeout: timeout, Dial: n.dialAllowed}, "TCP"
	if p.TCPUseTLS {
		tcp.TLS, kind = config, "TCP+TLS"
	}
	if err := tcp.Check(ctx); err != nil {
		return Result{catalog.Critical, cmp.Or(errors.Unwrap(err), err).Error()}
	}
	return Result{catalog.Passing, kind + " connect " + p.TCP + ": Success"}
}

// Streak counts equal results in a row, for the thresholds of a check. As in Consul, the first
// result of all counts at once, and a warning counts as a success.
type Streak struct {
	failing bool
	length  int  // 0 before the first result
	broken  bool // there were both successes and failures
}

// Add counts a result, and returns the status that the check gets, or "" if it stays as it is.
func (s *Streak) Add(p *catalog.Probe, status string) string {
	if failing := status == catalog.Critical; failing != s.failing {
		*s = Streak{failing: failing, broken: s.length > 0}
	}
	s.length++
	switch {
	case !s.broken, !s.failing && s.length >= p.SuccessBeforePassing, s.failing && s.length >= p.FailuresBeforeCritical:
		return status
	case s.failing && p.FailuresBeforeWarning > 0 && s.length >= p.FailuresBeforeWarning:
		return catalog.Warning
	}
	return ""
}
