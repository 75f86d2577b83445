package transport

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
)

// DefaultEndpoint is used if the configuration names no endpoint.
const DefaultEndpoint = "http://127.0.0.1:" + DefaultPort

// SplitList returns the entries of a list with commas, without spaces and empty entries.
func SplitList(s string) []string {
	var list []string
	for part := range strings.SplitSeq(s, ",") {
		if part = strings.TrimSpace(part); part != "" {
			list = append(list, part)
		}
	}
	return list
}

// endpoints parses c.Endpoints. pinned says that the token pins a CA, so the nodes
// themselves speak HTTPS.
func (c CredentialsConfig) endpoints(pinned bool) ([]*url.URL, error) {
	scheme, port := "http", DefaultPort
	local := DefaultEndpoint
	switch {
	case pinned:
		scheme, local = "https", strings.TrimPrefix(DefaultEndpoint, "http://")
	case c.CAFile != "":
		scheme, port = "https", "" // 443, as of a proxy
	}
	if len(c.Endpoints) == 0 {
		c.Endpoints = []string{local}
	}

	// This comes first, because the other errors quote the endpoint, and a comma may have split a password.
	if strings.ContainsAny(strings.Join(c.Endpoints, ""), "@?") {
		return nil, errors.New("an endpoint has only a scheme, a host, a port and a path: remove its user, password or query")
	}

	list := make([]*url.URL, 0, len(c.Endpoints))
	for _, entry := range c.Endpoints {
		texts := SplitList(entry)
		if len(texts) == 0 {
			return nil, fmt.Errorf("endpoint %q: it is empty", entry)
		}
		for _, text := range texts {
			u, err := parseEndpoint(text, scheme, port)
			if err != nil {
				return nil, fmt.Errorf("endpoint %q: %w", text, err)
			}
			list = append(list, u)
		}
	}
	return list, nil
}

// DefaultPort is the port of an endpoint that has neither a scheme nor a port.
const DefaultPort = "7700"

// parseEndpoint parses the base URL of a node. The text may also be HOST or HOST:PORT; then
// it gets the given scheme, and HOST gets the given port unless that is "".
func parseEndpoint(text, scheme, port string) (*url.URL, error) {
	hasScheme := strings.Contains(text, "://")
	if !hasScheme {
		if ip, err := netip.ParseAddr(text); err == nil && ip.Is6() {
			text = "[" + text + "]"
		}
		text = scheme + "://" + text
	}
	u, err := url.Parse(escapeZone(text))
	if err != nil {
		if cause := errors.Unwrap(err); cause != nil {
			err = cause // the caller adds the text to the error
		}
		return nil, err
	}
	switch {
	case u.Scheme != "http" && u.Scheme != "https":
		return nil, fmt.Errorf("scheme %q is neither http nor https", u.Scheme)
	case u.Hostname() == "":
		return nil, errors.New("the host is missing, write http://host:7700")
	case u.Fragment != "":
		return nil, errors.New("an endpoint has only a scheme, a host, a port and a path")
	}
	if u.Port() != "" {
		if _, err := ParsePort(u.Port()); err != nil {
			return nil, err
		}
	} else if !hasScheme && port != "" {
		u.Host = net.JoinHostPort(u.Hostname(), port)
	}
	u.Path = strings.TrimRight(u.Path, "/")
	u.RawPath = ""
	return u, nil
}

// escapeZone escapes the zone of an IPv6 address as a URL requires: [fe80::1%25eth0].
func escapeZone(text string) string {
	before, rest, _ := strings.Cut(text, "[")
	address, after, found := strings.Cut(rest, "]")
	if !found || strings.Contains(address, "%25") {
		return text
	}
	return before + "[" + strings.Replace(address, "%", "%25", 1) + "]" + after
}

// ParsePort parses a TCP port other than 0.
func ParsePort(text string) (int, error) {
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil || port == 0 {
		return 0, fmt.Errorf("port %q is not a number from 1 to 65535", text)
	}
	return int(port), nil
}
