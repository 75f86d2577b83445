package notify

import (
	"cmp"
	"fmt"
	"net/netip"
	"net/url"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
)

// maxDashboardURL leaves most of a message to its text.
const maxDashboardURL = 500

// Dashboard is the URL of the dashboard, with a final slash. If it is empty, alerts have no links.
type Dashboard string

// ParseDashboard checks a URL that everybody who reads an alert will see. Its errors do not quote it.
func ParseDashboard(text string) (Dashboard, error) {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" ||
		u.User != nil || strings.ContainsAny(text, "?#") || len(u.String()) > maxDashboardURL {
		return "", fmt.Errorf("want a URL of up to %d bytes without credentials, ? or #, such as https://HOST:7700", maxDashboardURL)
	}
	return Dashboard(strings.TrimRight(u.String(), "/") + "/"), nil
}

// DashboardOf returns the dashboard of a node's URL, or none if only this machine can open it.
func DashboardOf(endpoint string) Dashboard {
	u, err := url.Parse(endpoint)
	if err != nil || strings.EqualFold(u.Hostname(), "localhost") {
		return ""
	}
	if ip, err := netip.ParseAddr(u.Hostname()); err == nil && (ip.IsLoopback() || ip.IsUnspecified()) {
		return ""
	}
	d, _ := ParseDashboard(endpoint) // empty after an error
	return d
}

// linkAll returns the narrowest page that shows all items: an instance, a service or the overview.
func (d Dashboard) linkAll(items []*item) string {
	p := items[0].place
	for _, it := range items {
		if it.id != p.id || it.ns != p.ns || it.noPage {
			p.id = ""
		}
		if it.service != p.service || it.ns != p.ns {
			p.service = ""
		}
	}
	return d.link(p)
}

func (d Dashboard) link(p place) string {
	if d == "" {
		return ""
	}
	// QueryEscape also escapes @ and &, which Slack interprets. Names have no spaces.
	page := ""
	if p.id != "" {
		page = "lease/" + url.QueryEscape(p.id)
	} else if p.service != "" {
		page = "service/" + url.QueryEscape(p.service)
	}
	return string(d) + "#/" + page + "?ns=" + url.QueryEscape(cmp.Or(p.ns, wire.DefaultNS))
}
