// Package loadgen implements the scenarios of `rollcall bench`. The main one registers
// leases, renews them for a while over keep-alive connections, each with a goroutine of
// its own, and reports how many renewals a second were acknowledged and how long they
// took.
//
// Without a rate it is a closed loop: a connection sends its next request when it has
// the response to the previous one, so a slow cluster gets fewer requests and no queue.
// With a rate it is an open loop, in which latencies count from the time at which each
// request was due. The schedules, counts and latencies of both are in package driver.
//
// All scenarios are built from the same parts: a conn sends requests, a cohort holds
// leases, a pool of workers grants, renews and releases them, and tallies count the
// outcomes. In every configuration, a zero field stands for its default.
//
// The driver often shares its machine with the cluster under test. So it speaks
// HTTP/1.1 without net/http and allocates nothing for a single heartbeat, over HTTP or in a
// session. It prints nothing: progress and results are values.
package loadgen

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/lazyregexp"
)

// ErrConfig is returned for a configuration that cannot be driven.
var ErrConfig = errors.New("invalid benchmark settings")

// Target holds the settings that all scenarios share: the cluster, and the callback for
// progress.
type Target struct {
	Endpoints []string // base URLs or host:port (http); the connections use them in turn
	Token     string   // sent as a bearer token unless it is empty
	NS        string   // namespace
	Prefix    string   // of all ids

	// Timeout is the time limit of one request, from the first byte sent to the last
	// byte read. It is exact to a second. Granting gives up if the cluster has granted
	// nothing for as long.
	Timeout time.Duration

	// TLS returns the configuration for the host of an https endpoint. nil trusts the
	// authorities of the system.
	TLS func(host string) *tls.Config

	// Watch is called from time to time with the progress of the run, always by one
	// goroutine. It may be nil.
	Watch func(Progress)
}

var targetDefaults = Target{NS: wire.DefaultNS, Prefix: "bench-", Timeout: 10 * time.Second}

// withDefaults returns cfg, a struct, with each zero field taken from defaults.
func withDefaults[C any](cfg, defaults C) C {
	to, from := reflect.ValueOf(&cfg).Elem(), reflect.ValueOf(defaults)
	for _, f := range reflect.VisibleFields(to.Type()) {
		if field := to.FieldByIndex(f.Index); field.IsZero() {
			field.Set(from.FieldByIndex(f.Index))
		}
	}
	return cfg
}

var (
	nameShape   = lazyregexp.New(`^[A-Za-z0-9._-]{1,64}$`)
	prefixShape = lazyregexp.New(`^[A-Za-z0-9_~:@-][A-Za-z0-9._~:@-]{0,99}$`)
)

// prepare gives each endpoint a scheme and validates the target. The error wraps
// ErrConfig, and includes the failed checks of the scenario.
func (t *Target) prepare(checks ...error) error {
	t.Endpoints = slices.Clone(t.Endpoints)
	for i, e := range t.Endpoints {
		if !strings.Contains(e, "://") {
			t.Endpoints[i] = "http://" + e
		}
	}
	return configError(
		check(len(t.Endpoints) > 0, "no endpoint is given"),
		checkEndpoints(t.Endpoints),
		check(nameShape().MatchString(t.NS), "ns %q: want [A-Za-z0-9._-]{1,64}", t.NS),
		checkPrefix(t.Prefix),
		errors.Join(checks...),
	)
}

// notInNames replaces the characters that an id may have, but the name of a service may not.
var notInNames = strings.NewReplacer("~", "_", ":", "_", "@", "_")

// serviceOf turns the prefix of a run's ids into the name of a service that only this
// run uses.
func serviceOf(prefix string) string {
	name := notInNames.Replace(strings.TrimRight(prefix, "-"))
	return name[:min(len(name), wire.MaxName)]
}

func configError(checks ...error) error {
	if err := errors.Join(checks...); err != nil {
		return fmt.Errorf("%w: %w", ErrConfig, err)
	}
	return nil
}

func check(ok bool, format string, args ...any) error {
	if ok {
		return nil
	}
	return fmt.Errorf(format, args...)
}

func checkCount(name string, n, most int) error {
	return check(n >= 1 && n <= most, "%s %d: want 1 to %s", name, n, humanize.Comma(int64(most)))
}

func checkPositive(name string, d time.Duration) error {
	return check(d > 0, "%s %v: want more than 0", name, d)
}

func checkTTL(ttl time.Duration) error {
	return check(ttl >= wire.MinTTL && ttl <= wire.MaxTTL, "ttl %v: want %v to %v", ttl, wire.MinTTL, wire.MaxTTL)
}

func checkPrefix(prefix string) error {
	return check(prefixShape().MatchString(prefix), "prefix %q: want up to 100 of [A-Za-z0-9._~:@-], not a dot first", prefix)
}

func checkEndpoints(endpoints []string) error {
	for _, e := range endpoints {
		u, err := url.Parse(e)
		if err != nil {
			return fmt.Errorf("endpoint %q: %w", e, err)
		}

		isHTTP := u.Scheme == "http" || u.Scheme == "https"
		hasPath := u.Path != "" && u.Path != "/"
		if !isHTTP || u.Host == "" || hasPath {
			return fmt.Errorf("endpoint %q: want http://host:port or https://host:port", e)
		}
	}
	return nil
}
