package dns

import (
	"encoding/hex"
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
	serviceLabel   = "service"
	namespaceLabel = "ns"
	addressLabel   = "addr"
)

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
)

// parsedName is what the name of a question asks for. Its strings are in lower case.
type parsedName struct {
	kind      nameKind
	addr      netip.Addr // of an addressName
	namespace string     // of a serviceName
	// selectors are the ways to read a serviceName, the preferred one first. There are
	// several because services and tags may contain dots and underscores.
	selectors []selector
	// parentOfSRV is set for a name such as _tcp.service, which has the names of RFC 2782
	// below it.
	parentOfSRV bool
}

// selector selects the instances of a service that have a tag, or with tag "" all of them.
type selector struct{ service, tag string }

// parseName parses a name in presentation format, given the labels of the zone.
func parseName(name string, zone []string) parsedName {
	labels := splitLabels(name)
	n := len(labels) - len(zone)
	if n < 0 || !slices.Equal(labels[n:], zone) {
		return parsedName{kind: outsideZone}
	}
	if n == 0 {
		return parsedName{kind: zoneApex}
	}
	switch rest, last := labels[:n-1], labels[n-1]; {
	case last == serviceLabel:
		return parseService(rest, wire.DefaultNS)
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
		return parseService(labels[:n], wire.DefaultNS)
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

// parseAddress parses the labels before "addr".
func parseAddress(labels []string) parsedName {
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

// nameOfAddress returns the name in the zone that resolves to addr.
func nameOfAddress(addr netip.Addr, zone string) string {
	return hex.EncodeToString(addr.AsSlice()) + "." + addressLabel + "." + zone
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
