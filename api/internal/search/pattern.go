package search

import (
	"bytes"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// grade says how well a text matches, the best first.
type grade uint8

const (
	identical grade = iota
	exact           // but for its case, or the notation of an address
	prefix
	inside
	none
)

// Trim removes what comes along when a text is pasted: spaces and invisible characters around it.
func Trim(text string) string {
	return strings.TrimFunc(text, func(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) })
}

// needle finds a text in others, whatever their case. It allocates only to grow its buffer.
type needle struct {
	text    string
	lower   []byte
	hasCase bool
	buffer  []byte
}

func newNeedle(text string) needle {
	hasCase := strings.ContainsFunc(text, func(r rune) bool { return unicode.SimpleFold(r) != r || unicode.ToLower(r) != unicode.ToUpper(r) })
	return needle{text: text, lower: appendLower(nil, text), hasCase: hasCase}
}

func appendLower(dst []byte, text string) []byte {
	start := len(dst)
	dst = append(dst, text...)
	for i, c := range dst[start:] {
		if c < 'A' || 'a' <= c && c < utf8.RuneSelf {
			continue
		}
		if c >= utf8.RuneSelf {
			dst = dst[:start+i]
			for _, r := range text[i:] {
				dst = utf8.AppendRune(dst, unicode.ToLower(unicode.ToUpper(r))) // σ and ς are both Σ
			}
			break
		}
		if c <= 'Z' {
			dst[start+i] += 'a' - 'A'
		}
	}
	return dst
}

func (n *needle) grade(text string) grade {
	if text == "" {
		return none
	}
	var at int
	if n.hasCase {
		n.buffer = appendLower(n.buffer[:0], text)
		at = bytes.Index(n.buffer, n.lower)
	} else {
		at = strings.Index(text, n.text)
	}
	switch {
	case at < 0:
		return none
	case at > 0:
		return inside
	case text == n.text:
		return identical
	case n.hasCase && len(n.buffer) == len(n.lower):
		return exact
	}
	return prefix
}

// endpoint is a search text read as an address, perhaps with a port.
type endpoint struct {
	host string     // "" for any
	ip   netip.Addr // of host, if it is one
	port string     // "" for any
}

// parseEndpoint reads a host, host:port, :port, [IPv6]:port or the same in a URL. It returns the
// zero endpoint, which matches nothing, for a text with a port that is no number.
func parseEndpoint(text string) endpoint {
	e := splitAddress(strings.Join(strings.Fields(text), ""))
	if _, err := strconv.ParseUint(e.port, 10, 16); err != nil && e.port != "" {
		return endpoint{}
	}
	if ip, err := netip.ParseAddr(e.host); err == nil {
		e.ip = ip.Unmap().WithZone("")
		e.host = e.ip.String()
	}
	return e
}

func splitAddress(text string) endpoint {
	if _, rest, isURL := strings.Cut(text, "://"); isURL {
		text, _, _ = strings.Cut(rest, "/")
	}
	if strings.Count(text, ":") == 1 || strings.Contains(text, "]:") {
		if host, port, err := net.SplitHostPort(text); err == nil {
			return endpoint{host: host, port: port}
		}
	}
	return endpoint{host: strings.Trim(text, "[]")}
}

// grade compares the address and port of a lease. The address may have a port of its own; both match.
func (e *endpoint) grade(address string, port uint16) grade {
	if e.host == "" && e.port == "" {
		return none
	}
	other := endpoint{host: address}
	if strings.Contains(address, ":") {
		other = splitAddress(address)
	}
	if e.host != "" && !e.isHost(other.host) {
		return none
	}
	if port == 0 {
		return e.gradePort(other.port)
	}
	var digits [5]byte
	best := e.gradePort(string(strconv.AppendUint(digits[:0], uint64(port), 10)))
	if other.port != "" {
		best = min(best, e.gradePort(other.port))
	}
	return best
}

func (e *endpoint) isHost(host string) bool {
	if e.ip.IsValid() && strings.Contains(host, ":") {
		ip, _ := netip.ParseAddr(host)
		return ip.Unmap().WithZone("") == e.ip
	}
	return strings.EqualFold(host, e.host)
}

func (e *endpoint) gradePort(port string) grade {
	switch {
	case e.host != "" && (e.port == "" || e.port == port):
		return identical
	case e.host != "" && strings.HasPrefix(port, e.port):
		return prefix
	case e.host != "" && port == "", e.port == port: // a lease without a port may be the one
		return inside
	}
	return none
}
