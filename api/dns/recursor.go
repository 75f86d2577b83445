package dns

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/miekg/dns"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/notify"
)

const (
	recursorTimeout = time.Second             // for one recursor, and again for its TCP
	lookupWait      = 2500 * time.Millisecond // for all lookups of a query; it outlasts two dead recursors
	keepLookup      = 3 * time.Second         // a failure too
	maxLookups      = 4096                    // running or kept
	maxExchanges    = 128                     // each has a socket
	maxWaiters      = 512                     // queries that wait for lookups
	maxAddresses    = 32                      // of one lookup
)

// recursors looks up the host names outside the zone to which the server's own records point.
type recursors struct {
	addrs      []netip.AddrPort
	logFailure func(message string, err error)
	ctx        context.Context // ends when the server closes
	running    sync.WaitGroup  // one goroutine for each element of lookups
	exchanges  chan struct{}   // one element for each lookup that has a socket
	waiters    chan struct{}   // one element for each query that waits

	mu      sync.Mutex // protects lookups
	lookups map[dns.Question]*lookup
}

// lookup has the addresses of one name and type. Queries share it.
type lookup struct {
	name string
	done chan struct{}

	// These may be read once done is closed.
	records []dns.RR
	ok      bool // a recursor gave the records, or said that there are none
}

func parseRecursors(list []string) (addrs []netip.AddrPort, err error) {
	for _, text := range list {
		addr, _ := netip.ParseAddrPort(text)
		if ip, err := netip.ParseAddr(text); err == nil {
			addr = netip.AddrPortFrom(ip, 53)
		}
		if addr.Port() == 0 || addr.Addr().IsUnspecified() {
			return nil, fmt.Errorf("dns-recursors %q: want an IP address with or without a port, such as 10.0.0.2 or 127.0.0.1:5353", text)
		}
		addrs = append(addrs, addr)
	}
	return addrs, nil
}

// startLookups returns the lookups that a reply needs: for the target of its last CNAME, or for
// those of its SRV records.
func (s *Server) startLookups(reply *dns.Msg) (lookups []*lookup) {
	if len(reply.Answer) == 0 || len(s.recursors.addrs) == 0 {
		return nil
	}
	add := func(name string, qtype uint16) {
		if !dns.IsSubDomain(s.cfg.Zone, name) {
			lookups = append(lookups, s.recursors.start(dns.Question{Name: name, Qtype: qtype, Qclass: dns.ClassINET}))
		}
	}
	for _, qtype := range []uint16{dns.TypeA, dns.TypeAAAA} {
		for _, rr := range reply.Answer {
			if srv, ok := rr.(*dns.SRV); ok {
				add(srv.Target, qtype)
			} else if alias, ok := rr.(*dns.CNAME); ok && reply.Question[0].Qtype == qtype {
				add(alias.Target, qtype)
			}
		}
	}
	return lookups
}

// addLookups adds the addresses that have arrived. As glue they come first, so that truncation
// spares them: unlike for a name in the zone, a client cannot query this server for them.
//
// A CNAME without them would tell the client that there is no address (RFC 2308), so it turns into
// SERVFAIL unless a recursor said so. Missing glue says nothing, and the SRV records stay useful.
func (s *Server) addLookups(reply *dns.Msg, lookups []*lookup) {
	if len(lookups) == 0 {
		return
	}
	isGlue := reply.Question[0].Qtype == dns.TypeSRV
	var first, others, spares []dns.RR
	seen := make(map[*lookup]bool)
	for _, l := range lookups {
		if l.isRunning() || !l.ok {
			if isGlue {
				continue
			}
			reply.Rcode, reply.Authoritative, reply.Answer = dns.RcodeServerFailure, false, nil
			return
		}
		for i, rr := range l.records {
			rr = dns.Copy(rr) // packing writes to it
			rr.Header().Name, rr.Header().Ttl = l.name, min(rr.Header().Ttl, uint32(s.cfg.TTL/time.Second))
			if len(l.records) == 1 && !seen[l] {
				spares = append(spares, rr)
			}
			if i == 0 { // once for each SRV record, because HAProxy gives an address to only one of them
				first = append(first, rr)
			} else if !seen[l] {
				others = append(others, rr)
			}
		}
		seen[l] = true
	}
	if isGlue {
		// Instances on one host name share their target, so HAProxy spends one address on an SRV record
		// that has just left (see nameOfEndpoint). A host with a single address needs a spare copy.
		// The OPT record stays last, because HAProxy reads no further.
		reply.Extra = slices.Concat(first, others, spares, reply.Extra)
	} else {
		reply.Answer = slices.Concat(reply.Answer, first, others)
	}
}

func (l *lookup) isRunning() bool { return !notify.Closed(l.done) }

var errTooManyLookups = errors.New("too many host names are being looked up: check --dns-recursors, or register IP addresses")

// start returns the lookup of a question, which may have ended already. It has failed if there are too many.
func (r *recursors) start(q dns.Question) *lookup {
	r.mu.Lock()
	defer r.mu.Unlock()
	if l := r.lookups[q]; l != nil {
		return l
	}
	l := &lookup{name: q.Name, done: make(chan struct{})}
	if len(r.lookups) >= maxLookups {
		r.logFailure(lookupFailed, errTooManyLookups)
		close(l.done)
		return l
	}
	r.lookups[q] = l
	r.running.Go(func() {
		l.records, l.ok = r.resolve(q)
		close(l.done)
		backoff.Sleep(r.ctx, keepLookup)
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.lookups, q)
	})
	return l
}

const lookupFailed = "a recursor could not look up the host name of an instance or a node"

// resolve returns the addresses from the first recursor that knows them, or knows that there are none.
func (r *recursors) resolve(q dns.Question) (records []dns.RR, ok bool) {
	r.exchanges <- struct{}{}
	defer func() { <-r.exchanges }()

	began := time.Now()
	for i, addr := range r.addrs {
		timeout := recursorTimeout
		if i == len(r.addrs)-1 { // no other recursor needs the rest of the time
			timeout = max(timeout, lookupWait-time.Since(began))
		}

		records, err := queryRecursor(r.ctx, addr, q, timeout)
		if r.ctx.Err() != nil {
			break
		}
		if err != nil {
			r.logFailure(lookupFailed, fmt.Errorf("%s at %v: %w; check the name and --dns-recursors", q.Name, addr, err))
		}
		if err == nil || errors.Is(err, errNoSuchName) {
			return records, true
		}
	}
	return nil, false
}

// admitWaiter takes an element of waiters if a lookup is still running and one is free.
func (r *recursors) admitWaiter(lookups []*lookup) bool {
	if !slices.ContainsFunc(lookups, (*lookup).isRunning) {
		return false
	}
	select {
	case r.waiters <- struct{}{}:
		return true
	default:
		return false
	}
}

// await returns when the lookups have ended, or after lookupWait.
func (r *recursors) await(lookups []*lookup) {
	ctx, cancel := context.WithTimeout(r.ctx, lookupWait)
	defer cancel()
	for _, l := range lookups {
		select {
		case <-l.done:
		case <-ctx.Done():
		}
	}
}
