package dns

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/miekg/dns"
)

// This file asks one recursor one question.

// firstRepeat is when a query over UDP is sent again. The interval then doubles.
const firstRepeat = 250 * time.Millisecond

var errNoSuchName = errors.New("the name does not exist (NXDOMAIN)")

// queryRecursor returns the addresses of a name, without the CNAMEs before them. No records and no
// error mean that the name has no address of that type.
func queryRecursor(ctx context.Context, addr netip.AddrPort, q dns.Question, timeout time.Duration) ([]dns.RR, error) {
	query := new(dns.Msg).SetQuestion(q.Name, q.Qtype).SetEdns0(DefaultUDPSize, false)
	reply, err := exchange(ctx, overUDP, addr, query, timeout)
	if reply != nil && reply.Truncated { // err is set too if the cut is within a record
		reply, err = exchange(ctx, overTCP, addr, query, recursorTimeout)
	}
	if err != nil {
		return nil, err
	}
	return readAddresses(reply, q)
}

// exchange sends a query until a response arrives. All copies have the same socket and id, so a late
// response to an earlier one counts.
func exchange(ctx context.Context, over transport, addr netip.AddrPort, query *dns.Msg, timeout time.Duration) (*dns.Msg, error) {
	deadline := time.Now().Add(timeout)
	client := dns.Client{Net: string(over), Timeout: timeout}
	conn, err := client.DialContext(ctx, addr.String())
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()

	wait := timeout
	if over == overUDP {
		wait = firstRepeat
	}
	for err = os.ErrDeadlineExceeded; errors.Is(err, os.ErrDeadlineExceeded); wait *= 2 {
		if client.Timeout = min(wait, time.Until(deadline)); client.Timeout <= 0 {
			break
		}
		var reply *dns.Msg
		if reply, _, err = client.ExchangeWithConn(query, conn); reply != nil {
			return reply, err
		}
	}
	return nil, err
}

// readAddresses returns the records in a recursor's response, or why it does not settle the question.
func readAddresses(reply *dns.Msg, q dns.Question) ([]dns.RR, error) {
	switch {
	case reply.Rcode != dns.RcodeSuccess && reply.Rcode != dns.RcodeNameError:
		return nil, fmt.Errorf("the response is %s", dns.RcodeToString[reply.Rcode])
	case !respondsTo(reply, q):
		return nil, errors.New("the response does not match the query")
	case reply.Truncated:
		return nil, errors.New("the response is truncated even over TCP")
	case reply.Rcode == dns.RcodeNameError:
		return nil, errNoSuchName
	}

	if records := recordsOfType(reply.Answer, q.Qtype); len(records) > 0 {
		return slices.Clone(records[:min(len(records), maxAddresses)]), nil
	}

	// Only the authority section tells NODATA from a referral (RFC 2308, section 2.2). If it is
	// empty, the server must have been in a position to know: an authority does not follow
	// a CNAME out of its zone.
	switch {
	case len(recordsOfType(reply.Ns, dns.TypeSOA)) > 0:
		return nil, nil
	case len(recordsOfType(reply.Ns, dns.TypeNS)) > 0:
		return nil, errors.New("the server refers to other servers instead of recursing")
	case reply.RecursionAvailable, reply.Authoritative && len(reply.Answer) == 0:
		return nil, nil
	}
	return nil, errors.New("the server does not recurse")
}

func respondsTo(reply *dns.Msg, q dns.Question) bool {
	return reply.Response && len(reply.Question) == 1 && reply.Question[0].Qtype == q.Qtype && foldCase(reply.Question[0].Name) == foldCase(q.Name)
}

func recordsOfType(section []dns.RR, rrtype uint16) []dns.RR {
	return slices.DeleteFunc(slices.Clone(section), func(rr dns.RR) bool { return rr.Header().Rrtype != rrtype })
}
