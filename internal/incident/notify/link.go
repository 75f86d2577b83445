package notify

import (
	"cmp"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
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

// pagePrefixes has the dashboard's pages by the kinds of things.
var pagePrefixes = map[string]string{
	wire.SubjectMachine: "machines/", wire.SubjectJob: "jobs/", wire.SubjectLock: "locks/", wire.SubjectService: "service/", wire.SubjectInstance: "lease/",
}

// pageOf returns the page of the thing that an incident is about, or "" if only the overview shows it.
func pageOf(in *incident.Incident) string {
	switch prefix := pagePrefixes[in.Subject.Kind]; {
	case in.Device:
		return page("devices/", in.Subject.Name)
	case in.IsPingedInstance():
		return page(pagePrefixes[wire.SubjectInstance], in.Subject.Name)
	case in.Finding.Mail != nil:
		return page("incidents/", strconv.FormatUint(in.ID, 10))
	case prefix == "" || in.IsAboutRequests():
		return ""
	case in.Subject.Kind == wire.SubjectService:
		return page(prefix, cmp.Or(in.Service, in.Subject.Name))
	default:
		return page(prefix, in.Subject.Name)
	}
}

// page uses QueryEscape because that also escapes @ and &, which Slack interprets. Ids and the keys of locks have no spaces.
func page(prefix, name string) string { return prefix + url.QueryEscape(name) }

// linkAll returns the page of the thing that all items are about, or else the overview.
func (d Dashboard) linkAll(items []*item) string {
	first := items[0]
	if slices.ContainsFunc(items, func(it *item) bool { return it.ns != first.ns || it.page != first.page }) {
		return d.link(first.ns, "")
	}
	return d.link(first.ns, first.page)
}

func (d Dashboard) link(ns, page string) string {
	if d == "" {
		return ""
	}
	return string(d) + "#/" + page + "?ns=" + url.QueryEscape(cmp.Or(ns, wire.DefaultNS))
}
