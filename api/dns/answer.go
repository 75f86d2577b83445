package dns

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"
)

// Sizes on the wire. The owner of a record is always compressed to two bytes.
const (
	headerSize     = 12
	aRecordSize    = 16
	aaaaRecordSize = 28
	optRecordSize  = 11
	srvRecordSize  = 19 // plus the length of the target, which is never compressed
)

// The priorities of SRV records. Clients prefer the lower one.
const (
	readyPriority   = 1
	unreadyPriority = 2
)

const (
	maxAliases    = 3   // CNAMEs within the zone that one response follows
	maxTextLength = 255 // of one string of a TXT record
)

type transport string

const (
	overUDP transport = "udp"
	overTCP transport = "tcp"
)

// client is what a response depends on besides the query.
type client struct {
	over     transport
	position uint64 // on the rings of a pool
	size     int    // of the largest response
	loopback bool
}

// tcpClient has no fixed position, because it may be a resolver with many clients of its own.
var tcpClient = client{over: overTCP, position: anywhere, size: dns.MaxMsgSize}

// udpClient identifies a client by its IP address alone, because its port may change with each query.
func (s *Server) udpClient(addr netip.Addr) client {
	id := target{addr: addr.Unmap()}
	if addr.IsLoopback() { // the clients of all machines have this address
		id.host = s.machine
	}
	return client{over: overUDP, position: hashTarget(id), size: s.cfg.UDPSize, loopback: addr.IsLoopback()}
}

// answerPacket returns the answer to a packet, or nil if the packet is not a query. Two
// servers that answered answers could keep each other busy for ever.
//
// If the answer has to wait for a recursor, it returns later instead, which the caller must call
// in another goroutine.
func (s *Server) answerPacket(packet []byte, c client) (answer []byte, later func(send func(answer []byte))) {
	const responseBit = 0x80
	if len(packet) < headerSize || packet[2]&responseBit != 0 {
		return nil, nil
	}
	began := time.Now()
	var query, reply dns.Msg
	if err := query.Unpack(packet); err != nil {
		reply.MsgHdr = dns.MsgHdr{Id: binary.BigEndian.Uint16(packet), Response: true, Rcode: dns.RcodeFormatError}
		return s.packReply(&reply, dns.MinMsgSize, c.over, began), nil
	}
	accepted := acceptedSize(&query)
	// Resolvers advertise less than HAProxy, and turn to TCP to get everything. One on loopback
	// may relay a response to a network that drops fragments.
	likeHAProxy := accepted >= maxUDPSize
	if c.loopback && likeHAProxy {
		c.size = s.loopbackSize
	} else if c.over == overUDP {
		c.size = min(c.size, accepted)
	}
	s.answerQuery(&reply, &query, c)
	// HAProxy discards a response above its EDNS size even over TCP, and can do without glue.
	if likeHAProxy && accepted < c.size && sizeWithoutGlue(&reply) <= accepted {
		c.size = accepted
	}

	lookups := s.startLookups(&reply)
	if !s.recursors.admitWaiter(lookups) {
		s.addLookups(&reply, lookups)
		return s.packReply(&reply, c.size, c.over, began), nil
	}
	return nil, func(send func([]byte)) {
		defer func() { <-s.recursors.waiters }()
		s.recursors.await(lookups)
		s.addLookups(&reply, lookups)
		send(s.packReply(&reply, c.size, c.over, began))
	}
}

// packReply returns nil if the reply cannot be encoded.
func (s *Server) packReply(reply *dns.Msg, size int, over transport, began time.Time) []byte {
	truncateReply(reply, size, over)
	packed, err := reply.Pack()
	if err != nil {
		s.logFailure("cannot encode a DNS response", err)
		return nil
	}
	s.metrics.countAnswer(reply, over, time.Since(began))
	return packed
}

// acceptedSize returns the size of the largest response over UDP that the sender of a query accepts.
func acceptedSize(query *dns.Msg) int {
	if opt := query.IsEdns0(); opt != nil {
		return max(dns.MinMsgSize, int(opt.UDPSize()))
	}
	return dns.MinMsgSize
}

func sizeWithoutGlue(reply *dns.Msg) int {
	bare := dns.Msg{Compress: true, Question: reply.Question, Answer: reply.Answer}
	return bare.Len() + optRecordSize
}

// answerQuery fills in the reply.
func (s *Server) answerQuery(reply, query *dns.Msg, c client) {
	reply.SetReply(query)
	reply.Compress = true
	opt := query.IsEdns0()
	if opt != nil {
		c.size -= optRecordSize
	}
	switch {
	case query.Opcode != dns.OpcodeQuery:
		reply.Rcode = dns.RcodeNotImplemented
	case !isWellFormed(query):
		reply.Rcode = dns.RcodeFormatError
	case opt != nil && opt.Version() != 0:
		reply.Rcode = dns.RcodeBadVers
	default:
		reply.Rcode = s.answerQuestion(reply, query.Question[0], c)
		s.followAliases(reply, query.Question[0], c)
	}
	reply.Authoritative = reply.Rcode == dns.RcodeSuccess || reply.Rcode == dns.RcodeNameError
	if reply.Authoritative && len(reply.Answer) == 0 {
		reply.Ns = []dns.RR{s.soaRecord(s.cfg.Zone)}
	}
	if opt != nil {
		reply.SetEdns0(uint16(s.cfg.UDPSize), opt.Do())
	}
}

// isWellFormed tells whether a query has one whole question and at most one OPT record.
func isWellFormed(query *dns.Msg) bool {
	options := 0
	for _, rr := range query.Extra {
		if rr.Header().Rrtype == dns.TypeOPT {
			options++
		}
	}
	return len(query.Question) == 1 && query.Question[0].Qclass != 0 && options <= 1
}

// truncateReply cuts a reply to size, glue first. Missing glue does not set TC (RFC 2181,
// section 9). Nothing sets it over TCP, where clients take it for a failure.
func truncateReply(reply *dns.Msg, size int, over transport) {
	required := len(reply.Answer) + len(reply.Ns)
	reply.Truncate(size)
	reply.Truncated = over == overUDP && len(reply.Answer)+len(reply.Ns) < required
	reply.Compress = true
}

// answerQuestion adds the records to reply and returns the response code.
func (s *Server) answerQuestion(reply *dns.Msg, q dns.Question, c client) int {
	if q.Qclass != dns.ClassINET && q.Qclass != dns.ClassANY || q.Qtype == dns.TypeAXFR || q.Qtype == dns.TypeIXFR {
		return dns.RcodeRefused
	}
	switch name := s.naming.parseName(q.Name); name.kind {
	case outsideZone:
		if dns.IsSubDomain(consulZone, q.Name) && len(reply.Answer) == 0 {
			s.logFailure("refused a DNS query", errConsulZone)
		}
		return dns.RcodeRefused
	case unknownName:
		return dns.RcodeNameError
	case serviceName:
		return s.answerService(reply, q, name, c)
	case nodeName:
		return s.answerNode(reply, q, name, c)
	case zoneApex:
		s.answerApex(reply, q)
	case addressName:
		if rr := s.addressRecord(q.Name, name.addr); q.Qtype == rr.Header().Rrtype || q.Qtype == dns.TypeANY {
			reply.Answer = append(reply.Answer, rr)
		}
	case emptyName:
	}
	return dns.RcodeSuccess
}

var errConsulZone = errors.New("the name ends with .consul, which is outside the zone: to serve such names, set --dns-zone consul")

// followAliases adds the addresses behind a CNAME that leads into the zone. Resolvers that only
// forward, such as dnsmasq, do not ask for them.
func (s *Server) followAliases(reply *dns.Msg, q dns.Question, c client) {
	if q.Qtype != dns.TypeA && q.Qtype != dns.TypeAAAA {
		return
	}
	for i := 0; i < maxAliases && len(reply.Answer) == i+1; i++ {
		alias, ok := reply.Answer[i].(*dns.CNAME)
		if !ok || slices.ContainsFunc(reply.Answer, func(rr dns.RR) bool { return foldCase(rr.Header().Name) == alias.Target }) {
			return
		}
		q.Name = alias.Target
		// With any other code the CNAME stays the response. Here it would mean "no address".
		if s.answerQuestion(reply, q, c) == dns.RcodeServerFailure {
			reply.Rcode, reply.Answer = dns.RcodeServerFailure, nil
		}
	}
}

func (s *Server) answerApex(reply *dns.Msg, q dns.Question) {
	switch q.Qtype {
	case dns.TypeSOA, dns.TypeANY:
		reply.Answer = []dns.RR{s.soaRecord(q.Name)}
	case dns.TypeNS:
		name := nameOfAddress(s.self, s.cfg.Zone)
		reply.Answer = []dns.RR{&dns.NS{Hdr: s.recordHeader(q.Name, dns.TypeNS), Ns: name}}
		reply.Extra = []dns.RR{s.addressRecord(name, s.self)}
	}
}

func (s *Server) answerService(reply *dns.Msg, q dns.Question, name parsedName, c client) int {
	if !s.source.servesNamespace(name.namespace) {
		return dns.RcodeRefused
	}
	// The status is read first: a later one could vouch for a replica that was still behind.
	status := s.source.status()
	var found *endpoints
	caughtUp, isParent := status.CheckDiscovery(false) == nil, false
	if caughtUp {
		found, isParent = s.source.findEndpoints(name)
	}
	if found == nil && (caughtUp || s.cfg.View != nil) { // an agent takes registrations without the cluster
		found = s.findConsul(name)
	}
	switch {
	case found != nil && !found.saysNobody(q.Qtype):
		s.addRecords(reply, q, found, c)
	case caughtUp && name.isProtocol(): // says nothing about who is alive
	case status.CheckDiscovery(true) != nil:
		return dns.RcodeServerFailure
	case found == nil && !isParent:
		return dns.RcodeNameError
	}
	return dns.RcodeSuccess
}

func (s *Server) answerNode(reply *dns.Msg, q dns.Question, name parsedName, c client) int {
	if !s.source.servesNamespace(name.namespace) {
		return dns.RcodeRefused
	}
	status := s.source.status() // first, as for a service
	node, isParent := s.source.findNode(name.node)
	switch {
	case status.CheckDiscovery(node == nil) != nil:
		return dns.RcodeServerFailure
	case node == nil && !isParent:
		return dns.RcodeNameError
	case node == nil:
	case q.Qtype == dns.TypeTXT:
		for _, text := range node.texts {
			reply.Answer = append(reply.Answer, &dns.TXT{Hdr: s.recordHeader(q.Name, dns.TypeTXT), Txt: splitText(text)})
		}
	default:
		s.addRecords(reply, q, sortEndpoints([]*instance{{target: node.target}}), c)
	}
	return dns.RcodeSuccess
}

// splitText returns the strings of a TXT record, with the escapes that package dns expects.
func splitText(text string) (parts []string) {
	for {
		n := min(len(text), maxTextLength)
		parts = append(parts, strings.ReplaceAll(text[:n], `\`, `\\`))
		if text = text[n:]; text == "" {
			return parts
		}
	}
}

// addRecords adds the records of a service.
func (s *Server) addRecords(reply *dns.Msg, q dns.Question, e *endpoints, c client) {
	space := c.size - reply.Len()
	switch chooseType(q.Qtype, e) {
	case dns.TypeA:
		s.addAddresses(reply, q.Name, e.a.drawInstances(c.position, space, func(*instance) int { return aRecordSize }))
	case dns.TypeAAAA:
		s.addAddresses(reply, q.Name, e.aaaa.drawInstances(c.position, space, func(*instance) int { return aaaaRecordSize }))
	case dns.TypeSRV:
		s.addSRV(reply, q.Name, &e.srv, c.position, space)
	case dns.TypeCNAME:
		// A name has one CNAME, and a draw without space returns one instance.
		for _, in := range e.cname.drawInstances(anywhere, 0, func(*instance) int { return 1 }) {
			// The TTL is 0, because a cached CNAME would hide the SRV records of its name.
			header := dns.RR_Header{Name: q.Name, Rrtype: dns.TypeCNAME, Class: dns.ClassINET}
			reply.Answer = append(reply.Answer, &dns.CNAME{Hdr: header, Target: in.host})
		}
	}
}

// chooseType returns the type of the records that answer a question. ANY gets one type
// (RFC 8482). A CNAME cannot stand beside addresses, so it is used only where there are none.
func chooseType(asked uint16, e *endpoints) uint16 {
	switch asked {
	case dns.TypeA, dns.TypeAAAA, dns.TypeCNAME, dns.TypeANY:
	default:
		return asked
	}
	switch {
	case e.a.isEmpty() && e.aaaa.isEmpty():
		return dns.TypeCNAME
	case asked == dns.TypeCNAME:
		return dns.TypeNone
	case asked != dns.TypeANY:
		return asked
	case e.a.isEmpty():
		return dns.TypeAAAA
	}
	return dns.TypeA
}

func (s *Server) addAddresses(reply *dns.Msg, name string, instances []*instance) {
	for _, in := range instances {
		reply.Answer = append(reply.Answer, s.addressRecord(name, in.addr))
	}
}

// addSRV adds SRV records, and as glue the address of each target in the zone.
func (s *Server) addSRV(reply *dns.Msg, name string, from *pool, position uint64, space int) {
	targetOf := func(in *instance) string {
		if !in.addr.IsValid() {
			return in.host
		}
		return nameOfEndpoint(in.addr, in.port, s.cfg.Zone)
	}
	instances := from.drawInstances(position, space, func(in *instance) int { return srvRecordSize + len(targetOf(in)) })

	glued := make(map[string]bool, len(instances))
	for _, in := range instances {
		srv := &dns.SRV{Hdr: s.recordHeader(name, dns.TypeSRV), Priority: readyPriority, Weight: s.source.weightOf(in), Port: in.port, Target: targetOf(in)}
		if !in.ready {
			srv.Priority = unreadyPriority
		}
		if in.addr.IsValid() && !glued[srv.Target] {
			glued[srv.Target] = true
			reply.Extra = append(reply.Extra, s.addressRecord(srv.Target, in.addr))
		}
		reply.Answer = append(reply.Answer, srv)
	}
}

func (s *Server) recordHeader(name string, rrtype uint16) dns.RR_Header {
	return dns.RR_Header{Name: name, Rrtype: rrtype, Class: dns.ClassINET, Ttl: uint32(s.cfg.TTL / time.Second)}
}

func (s *Server) addressRecord(name string, addr netip.Addr) dns.RR {
	if addr.Is4() {
		return &dns.A{Hdr: s.recordHeader(name, dns.TypeA), A: addr.AsSlice()}
	}
	return &dns.AAAA{Hdr: s.recordHeader(name, dns.TypeAAAA), AAAA: addr.AsSlice()}
}

// soaRecord has a TTL and a minimum of 0, so that no resolver remembers that a service was
// missing. The other numbers are for secondary servers, of which there are none.
func (s *Server) soaRecord(name string) dns.RR {
	return &dns.SOA{
		Hdr: dns.RR_Header{Name: name, Rrtype: dns.TypeSOA, Class: dns.ClassINET},
		Ns:  nameOfAddress(s.self, s.cfg.Zone), Mbox: "hostmaster." + s.cfg.Zone,
		Serial: 1, Refresh: 3600, Retry: 600, Expire: 86400,
	}
}
