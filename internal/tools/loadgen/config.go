// Package loadgen implements the scenarios of `rollcall bench`. The main one registers
// leases, renews them for a while over keep-alive connections, each with a goroutine of
// its own, and reports how many renewals a second were acknowledged and how long they
// took.
//
// Without a rate it is a closed loop: a connection sends its next request when it has
// the answer to the previous one, so a slow cluster gets fewer requests and no queue.
// With a rate it is an open loop, in which latencies count from the time at which each
// request was due. The schedules, counts and latencies of both are in package driver.
//
// The driver often shares its machine with the cluster under test. So it speaks
// HTTP/1.1 without net/http and allocates nothing for a request. It prints nothing:
// progress and results are values.
package loadgen

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// Modes of renewing.
const (
	ModeSingle  = "single"  // one request for each heartbeat
	ModeBatch   = "batch"   // POST /v1/heartbeats
	ModeSession = "session" // one WebSocket for each connection, with several heartbeats in flight
)

// Codecs of batches and sessions. A session has no binary codec.
const (
	CodecJSON   = "json"
	CodecBinary = "binary"
	CodecCBOR   = "cbor"
)

// maxRuns is the highest number of runs whose medians are reported.
const maxRuns = 100

// Config says what to drive and how hard. A comment ends with the default that a zero
// value stands for.
type Config struct {
	Endpoints []string      // base URLs or host:port (http); the connections use them in turn
	Token     string        // sent as a bearer token unless it is empty
	Mode      string        // one of the modes above; ModeSingle
	Leases    int           // number of leases; 10,000
	Workers   int           // connections that renew; 64. In batch mode there are fewer if there is not a full batch for each
	Duration  time.Duration // how long to renew; 10 s. Granting and ending the leases takes extra time
	TTL       time.Duration // of each lease; 5 min. It must be longer than it takes to renew all leases once
	Batch     int           // heartbeats in a request of batch mode, 1 to 10,000; 1,000
	Pipeline  int           // heartbeats in flight on each connection in session mode, 1 to 1,024; 1
	Codec     string        // one of the codecs above, for batches and sessions; CodecJSON
	NS        string        // namespace; "default"
	Service   string        // service of the leases; "bench"
	Full      bool          // the leases also carry an address, a port, two tags and meta, and have ids of 40 bytes
	Prefix    string        // of the lease ids; "bench-"
	Rate      float64       // requests a second over all connections, at most 10,000,000, in an open loop; 0: a closed loop
	Runs      int           // how often to measure, one run after the other, at most 100; 1
	Keep      bool          // let the leases end by their TTL instead of ending them after the run

	TLS func(host string) *tls.Config // see Target

	// Timeout is the time limit of one request, from the first byte sent to the last
	// byte read; 10 s. It is exact to a second. Granting gives up if the cluster has
	// granted nothing for as long.
	Timeout time.Duration

	// Watch is called from time to time with the progress of the run, always by one
	// goroutine. It may be nil.
	Watch func(Progress)
}

// ErrConfig is returned for a configuration that cannot be driven.
var ErrConfig = errors.New("cannot drive this")

// Defaults returns the configuration that a zero Config stands for.
func Defaults() Config { return Config{}.withDefaults() }

func (c Config) withDefaults() Config {
	t := c.target().withDefaults()
	c.Endpoints, c.NS, c.Prefix, c.Timeout = t.Endpoints, t.NS, t.Prefix, t.Timeout
	setDefault(&c.Mode, ModeSingle)
	setDefault(&c.Leases, 10_000)
	setDefault(&c.Workers, 64)
	setDefault(&c.Duration, 10*time.Second)
	setDefault(&c.TTL, 5*time.Minute)
	setDefault(&c.Batch, 1_000)
	setDefault(&c.Pipeline, 1)
	setDefault(&c.Codec, CodecJSON)
	setDefault(&c.Service, "bench")
	setDefault(&c.Runs, 1)
	return c
}

func (c Config) template() *leaseTemplate {
	return &leaseTemplate{service: c.Service, ttl: c.TTL, full: c.Full}
}

func (c Config) target() Target {
	return Target{Endpoints: c.Endpoints, Token: c.Token, TLS: c.TLS, NS: c.NS, Prefix: c.Prefix, Timeout: c.Timeout, Watch: c.Watch}
}

// limitWorkers reduces the number of workers so that each has as many leases as it
// renews at once. If there are too few leases for one worker, it reduces that number
// instead.
func (c Config) limitWorkers() Config {
	atOnce := &c.Batch
	switch c.Mode {
	case ModeSingle:
		c.Batch = 1
	case ModeSession:
		atOnce = &c.Pipeline
	}
	*atOnce = min(*atOnce, c.Leases)
	c.Workers = min(c.Workers, c.Leases / *atOnce)
	return c
}

func (c Config) validate() error {
	return errors.Join(
		c.target().validate(),
		check(slices.Contains([]string{ModeSingle, ModeBatch, ModeSession}, c.Mode),
			"mode %q: want %s, %s or %s", c.Mode, ModeSingle, ModeBatch, ModeSession),
		check(c.Codec == CodecJSON || c.Codec == CodecBinary || c.Codec == CodecCBOR,
			"codec %q: want %s, %s or %s", c.Codec, CodecJSON, CodecBinary, CodecCBOR),
		check(c.Mode != ModeSession || c.Codec != CodecBinary, "codec %q: a session has %s or %s", c.Codec, CodecJSON, CodecCBOR),
		check(c.Leases >= 1 && c.Leases <= 10_000_000, "leases %d: want 1 to 10,000,000", c.Leases),
		check(c.Workers >= 1 && c.Workers <= 100_000, "workers %d: want 1 to 100,000", c.Workers),
		check(c.Duration > 0, "duration %v: want more than 0", c.Duration),
		check(c.TTL >= time.Millisecond, "ttl %v: want at least 1ms", c.TTL),
		check(c.Batch >= 1 && c.Batch <= wire.MaxBeats, "batch %d: want 1 to %d", c.Batch, wire.MaxBeats),
		check(c.Pipeline >= 1 && c.Pipeline <= maxPipeline, "pipeline %d: want 1 to %d", c.Pipeline, maxPipeline),
		check(c.Rate >= 0 && c.Rate <= maxRate, "rate %v: want 0 to 10,000,000", c.Rate),
		checkRuns(c.Runs),
		check(nameShape.MatchString(c.Service), "service %q: want [A-Za-z0-9._-]{1,64}", c.Service),
	)
}

func checkRuns(n int) error {
	return check(n >= 1 && n <= maxRuns, "runs %d: want 1 to %d", n, maxRuns)
}

// Target holds the settings that all scenarios share: the cluster, and the callback for
// progress. A comment ends with the default that a zero value stands for.
type Target struct {
	Endpoints []string      // base URLs or host:port (http); the connections use them in turn
	Token     string        // sent as a bearer token unless it is empty
	NS        string        // namespace; "default"
	Prefix    string        // of all ids; "bench-"
	Timeout   time.Duration // of one request, exact to a second; 10 s

	// TLS returns the configuration for the host of an https endpoint. nil trusts the
	// authorities of the system.
	TLS func(host string) *tls.Config

	// Watch is called from time to time with the progress of the run, always by one
	// goroutine. It may be nil.
	Watch func(Progress)
}

var (
	nameShape   = regexp.MustCompile(`^[A-Za-z0-9._-]{1,64}$`)
	prefixShape = regexp.MustCompile(`^[A-Za-z0-9_~:@-][A-Za-z0-9._~:@-]{0,99}$`)
)

func (t Target) withDefaults() Target {
	t.Endpoints = slices.Clone(t.Endpoints)
	for i, e := range t.Endpoints {
		if !strings.Contains(e, "://") {
			t.Endpoints[i] = "http://" + e
		}
	}
	setDefault(&t.NS, wire.DefaultNS)
	setDefault(&t.Prefix, "bench-")
	setDefault(&t.Timeout, 10*time.Second)
	return t
}

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

func (t Target) validate() error {
	return errors.Join(
		check(len(t.Endpoints) > 0, "no endpoint to drive"),
		checkEndpoints(t.Endpoints),
		check(nameShape.MatchString(t.NS), "ns %q: want [A-Za-z0-9._-]{1,64}", t.NS),
		check(prefixShape.MatchString(t.Prefix), "prefix %q: want up to 100 of [A-Za-z0-9._~:@-], not a dot first", t.Prefix),
	)
}

// query returns a query string that begins with first and names the namespace, unless
// that is the default one.
func (t Target) query(first string) string {
	if t.NS == wire.DefaultNS {
		return first
	}
	if first == "" {
		return "?ns=" + t.NS
	}
	return first + "&ns=" + t.NS
}

func check(ok bool, format string, args ...any) error {
	if ok {
		return nil
	}
	return fmt.Errorf(format, args...)
}

func checkEndpoints(endpoints []string) error {
	for _, e := range endpoints {
		u, err := url.Parse(e)
		if err != nil {
			return fmt.Errorf("endpoint %q: %w", e, err)
		}
		if (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" || (u.Path != "" && u.Path != "/") {
			return fmt.Errorf("endpoint %q: want http://host:port or https://host:port", e)
		}
	}
	return nil
}

// fullID is the least length of the ids of full leases, in bytes.
const fullID = 40

// The data that full leases carry beside a service and an address. Each lease has an
// address of its own.
const (
	fullPort = 8080
	fullMore = `,"tags":["v2","eu"],"meta":{"zone":"a"}`
)

// leaseTemplate is the data of a cohort's leases: a service and a TTL. Full leases also
// have an id of at least 40 bytes, an address, a port, two tags and one pair of meta.
type leaseTemplate struct {
	service string
	ttl     time.Duration
	full    bool
}

// leaseID returns the id of the nth lease.
func (s *leaseTemplate) leaseID(prefix string, n int) string {
	digits := strconv.Itoa(n)
	if missing := fullID - len(prefix) - len(digits); s.full && missing > 0 {
		digits = strings.Repeat("0", missing) + digits
	}
	return prefix + digits
}

// appendMembers appends the JSON members of the nth lease's registration, without the
// braces around them.
func (s *leaseTemplate) appendMembers(b []byte, n int) []byte {
	b = fmt.Appendf(b, `"service":%q,"ttl_ms":%d`, s.service, s.ttl.Milliseconds())
	if !s.full {
		return b
	}
	b = fmt.Appendf(b, `,"address":"%s","port":%d`, address(n), fullPort)
	return append(b, fullMore...)
}

// appendBody appends the JSON body of the nth lease's registration.
func (s *leaseTemplate) appendBody(b []byte, n int) []byte {
	return append(s.appendMembers(append(b, '{'), n), '}')
}

// registration returns the nth lease's registration as a value.
func (s *leaseTemplate) registration(n int) wire.Registration {
	r := wire.Registration{Service: s.service, TTLMS: s.ttl.Milliseconds()}
	if s.full {
		r.Address, r.Port = address(n), fullPort
		r.Tags, r.Meta = []string{"v2", "eu"}, map[string]string{"zone": "a"}
	}
	return r
}

// address returns the address of the nth lease. There are 16,777,216 different ones.
func address(n int) string { return fmt.Sprintf("10.%d.%d.%d", byte(n>>16), byte(n>>8), byte(n)) }
