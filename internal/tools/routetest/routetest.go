// Package routetest has the one fixture in which a new route is entered, routes.txt. The tests of
// access, of growth and of unread responses take their requests from it.
package routetest

import (
	_ "embed" // for routes.txt
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api"
)

//go:embed routes.txt
var fixture string

// entry matches the kind, "skip", the rest of the line, and the method and path of its last request.
var entry = regexp.MustCompile(`^(access|growth|unread) (skip )?((?:.*; )?!?(?:[a-z]+ )?([A-Z]+) (/[^? ]*).*)$`)

// Requests returns the lines of a kind, without the kind and comments. It fails the test if a route
// lacks a line of any kind, or if a line belongs to no route.
func Requests(t testing.TB, kind string) []string {
	t.Helper()
	requests, mistakes := parse(fixture, api.Routes())
	if len(mistakes) > 0 {
		t.Fatalf("internal/tools/routetest/routes.txt:\n%s", strings.Join(mistakes, "\n"))
	}
	return requests[kind]
}

func parse(text string, routes []api.Route) (requests map[string][]string, mistakes []string) {
	mux, kinds := http.NewServeMux(), map[string][]string{}
	for _, route := range routes {
		mux.Handle(patternOf(route), http.NotFoundHandler())
	}
	requests = map[string][]string{}
	for i, line := range strings.Split(text, "\n") {
		if line, _, _ = strings.Cut(line, "  # "); line == "" || line[0] == '#' {
			continue
		}
		m, pattern := entry.FindStringSubmatch(line), ""
		if m != nil {
			_, pattern = mux.Handler(&http.Request{Method: m[4], URL: &url.URL{Path: m[5]}})
		}
		if pattern == "" {
			mistakes = append(mistakes, fmt.Sprintf("line %d is no request of a route: %s", i+1, line))
			continue
		}
		if kinds[pattern] = append(kinds[pattern], m[1]); m[2] == "" {
			requests[m[1]] = append(requests[m[1]], m[3])
		}
	}
	for _, route := range routes {
		for _, kind := range []string{"access", "growth", "unread"} {
			if !slices.Contains(kinds[patternOf(route)], kind) {
				mistakes = append(mistakes, fmt.Sprintf("add a line that begins with %q for %s %s", kind, route.Method, route.Path))
			}
		}
	}
	return requests, mistakes
}

// patternOf returns the pattern that matches only the route: a plain / would match every path.
func patternOf(route api.Route) string {
	if route.Path == "/" {
		return route.Method + " /{$}"
	}
	return route.Method + " " + route.Path
}
