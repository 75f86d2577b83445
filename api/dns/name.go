package dns

import (
	"encoding/hex"
	"fmt"
	"iter"
	"net/netip"
	"slices"
	"strings"

	"github.com/miekg/dns"

	"github.com/rollcall/rollcall/api/wire"
)

// The limits of RFC 1035, for a name without its last dot.
const (
	maxLabelLength = 63
	maxNameLength  = 253
)

// The labels that give the zone its structure.
const (
	serviceLabel    = "service"
	namespaceLabel  = "ns"
	addressLabel    = "addr"
	nodeLabel       = "node"
	datacenterLabel = "dc"
)

// consulNamespace stands for Config.ConsulNamespace in a parsedName.
const consulNamespace = ""

type nameKind int

const (
	outsideZone nameKind = iota
	unknownName
	zoneApex
	// emptyName has no records, but names below it may. NXDOMAIN would tell resolvers that
	// those do not exist either (RFC 8020).
	emptyName
	addressName
	serviceName
	nodeName
)

// parsedName is what the name of a question asks for. Its strings are in lower case.
type parsedName struct {
	kind      nameKind
	addr      netip.Addr // of an addressName
	node      string     // of a nodeName
	namespace string     // of a serviceName or a nodeName
	// selectors are the ways to read a serviceName, the preferred one first. There are
	// several because services and tags may contain dots and underscores.
	selectors []selector
	// parentOfSRV is set for a name such as _tcp.service, which has the names of RFC 2782
	// below it.
	parentOfSRV bool
}

// selector selects the instances of a service that have a tag, or with tag "" all of them.
type selector struct{ service, tag string }

// naming has the settings on which the meaning of a name depends.
type naming struct {
	zone        []string    // its labels
	datacenters [2][]string // the labels of "dc1.dc" and of "dc1"
	implied     string      // the namespace of a service that names neither one nor the datacenter
}

func newNaming(cfg Config) naming {
	datacenter := strings.Split(foldCase(cfg.ConsulDatacenter), ".")
	n := naming{zone: splitLabels(cfg.Zone), datacenters: [2][]string{append(slices.Clip(datacenter), datacenterLabel), datacenter}}
	isDefault := func(ns string) bool { return foldCase(ns) == wire.DefaultNS }
	if n.implied = consulNamespace; len(cfg.Namespaces) == 0 || slices.ContainsFunc(cfg.Namespaces, isDefault) {
		n.implied = wire.DefaultNS
	}
	return n
}

// parseName parses a name in presentation format. The forms without the datacenter come first,
// so a datacenter called service or ns hides no name.
func (n *naming) parseName(name string) parsedName {
	labels, inZone := cutLabels(splitLabels(name), n.zone)
	if !inZone {
		return parsedName{kind: outsideZone}
	}
	if len(labels) == 0 {
		return parsedName{kind: zoneApex}
	}
	p := parseLabels(labels, n.implied)
	for _, datacenter := range n.datacenters {
		if p.kind != unknownName {
			break
		}
		if _, isParent := cutLabels(datacenter, labels); isParent {
			p.kind = emptyName
		} else if rest, ok := cutLabels(labels, datacenter); ok {
			p = parseLabels(rest, consulNamespace)
		}
	}
	return p
}

// cutLabels returns labels without a suffix, and whether they have it.
func cutLabels(labels, suffix []string) (rest []string, ok bool) {
	n := len(labels) - len(suffix)
	if n < 0 || !slices.Equal(labels[n:], suffix) {
		return nil, false
	}
	return labels[:n], true
}

// parseLabels parses the labels before the zone or the datacenter, of which there is at least one.
func parseLabels(labels []string, implied string) parsedName {
	n := len(labels)
	switch rest, last := labels[:n-1], labels[n-1]; {
	case last == serviceLabel:
		return parseService(rest, implied)
	case last == nodeLabel && n == 1:
		return parsedName{kind: emptyName}
	case last == nodeLabel:
		return parsedName{kind: nodeName, node: strings.Join(rest, "."), namespace: consulNamespace}
	case last == namespaceLabel:
		for i := len(rest) - 2; i >= 0; i-- {
			if rest[i] == serviceLabel {
				return parseService(rest[:i], strings.Join(rest[i+1:], "."))
			}
		}
		return parsedName{kind: emptyName}
	case last == addressLabel:
		return parseAddress(rest)
	case hasUnderscore(last): // _web._tcp.<zone>
		return parseService(labels, implied)
	}
	return parsedName{kind: unknownName}
}

// parseService parses the labels before "service".
func parseService(labels []string, namespace string) parsedName {
	if len(labels) == 0 {
		return parsedName{kind: emptyName}
	}
	p := parsedName{kind: serviceName, namespace: namespace}
	if last := len(labels) - 1; hasUnderscore(labels[last]) {
		if last > 0 && hasUnderscore(labels[0]) {
			tag := labels[last][1:]
			if isProtocolLabel(labels[last]) {
				tag = ""
			}
			p.addSelector(strings.Join(labels[:last], ".")[1:], tag)
		} else {
			p.parentOfSRV = true
		}
	}
	whole, start := strings.Join(labels, "."), 0
	for _, label := range labels {
		p.addSelector(whole[start:], whole[:max(0, start-1)])
		start += len(label) + 1
	}
	return p
}

func (p *parsedName) addSelector(service, tag string) {
	if len(service) <= wire.MaxName && len(tag) <= wire.MaxTag {
		p.selectors = append(p.selectors, selector{service, tag})
	}
}

// isProtocol tells whether the name is _tcp.service or _udp.service.
func (p *parsedName) isProtocol() bool {
	return len(p.selectors) == 1 && p.selectors[0].tag == "" && isProtocolLabel(p.selectors[0].service)
}

func isProtocolLabel(label string) bool { return label == "_tcp" || label == "_udp" }

func hasUnderscore(label string) bool { return len(label) > 1 && label[0] == '_' }

// parseAddress parses the labels before "addr": an address, which a port may follow.
func parseAddress(labels []string) parsedName {
	if n := len(labels); n > 0 && isPortLabel(labels[n-1]) {
		labels = labels[:n-1]
	}
	if len(labels) == 0 {
		return parsedName{kind: emptyName}
	}
	raw, err := hex.DecodeString(labels[0])
	addr, ok := netip.AddrFromSlice(raw)
	if err != nil || !ok || len(labels) > 1 || addr.Is4In6() {
		return parsedName{kind: unknownName}
	}
	return parsedName{kind: addressName, addr: addr}
}

func isPortLabel(label string) bool {
	port, err := hex.DecodeString(label)
	return err == nil && len(port) == 2
}

// nameOfAddress returns the name in the zone that resolves to addr.
func nameOfAddress(addr netip.Addr, zone string) string {
	return hex.EncodeToString(addr.AsSlice()) + "." + addressLabel + "." + zone
}

// nameOfEndpoint returns a name that resolves to addr and differs for each port.
//
// HAProxy gives a glue record to one SRV record of that target, and prefers one that it already
// knows, even if that one has just left the response. An instance that shared its target would get
// its address a second after its neighbor was dropped.
//
// The address stays the first label, where programs read it.
func nameOfEndpoint(addr netip.Addr, port uint16, zone string) string {
	return fmt.Sprintf("%x.%04x.%s.%s", addr.AsSlice(), port, addressLabel, zone)
}

// splitLabels returns the labels of a name in lower case and without escapes, or nil if it
// is not a fully qualified name.
func splitLabels(name string) (labels []string) {
	var packed [maxNameLength + 2]byte
	n, err := dns.PackDomainName(name, packed[:], 0, nil, false)
	if err != nil || n > len(packed) {
		return nil
	}
	for rest := string(packed[:n]); rest != "" && rest[0] != 0; {
		end := 1 + int(rest[0])
		labels, rest = append(labels, foldCase(rest[1:end])), rest[end:]
	}
	return labels
}

// foldCase lowers the ASCII letters only, as DNS does (RFC 4343).
func foldCase(text string) string {
	if !strings.ContainsFunc(text, isCapital) {
		return text
	}
	folded := []byte(text)
	for i, c := range folded {
		if isCapital(rune(c)) {
			folded[i] += 'a' - 'A'
		}
	}
	return string(folded)
}

func isCapital(c rune) bool { return 'A' <= c && c <= 'Z' }

// parentNames yields "b.c" and "c" for "a.b.c".
func parentNames(name string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for i := range len(name) - 1 {
			if name[i] == '.' && !yield(name[i+1:]) {
				return
			}
		}
	}
}
