//go:build deploy && linux

package closed_test

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/internal/tools/lab"
	"github.com/rollcall/rollcall/registry/core"
)

type request struct{ method, path, body string }

var (
	nodeRequests = []request{
		{method: "PUT", path: "/v1/leases/visitor", body: `{}`},
		{method: "GET", path: "/v1/alive"},
		{method: "POST", path: "/v1/mailboxes/visitor/messages", body: `{"body":"hello"}`},
		{method: "GET", path: "/v1/mailboxes/visitor/messages"},
		{method: "GET", path: "/v1/cluster"},
		{method: "GET", path: "/v1/cluster/snapshot"},
	}
	// An agent serves these without its cluster.
	agentRequests = []request{
		{method: "PUT", path: "/v1/agent/service/register", body: `{"Name":"visitor","Port":80}`},
		{method: "GET", path: "/v1/agent/services"},
	}
	consulRequests = append([]request{{method: "GET", path: "/v1/catalog/services"}}, agentRequests...)

	visitor = &http.Client{
		Timeout: startTimeout,
		Transport: &http.Transport{
			DisableKeepAlives: true,
			TLSClientConfig:   &tls.Config{InsecureSkipVerify: true}, // the visitor has no CA
		},
	}
)

type verdict int

const (
	// unclear is any other response, such as 503 or a timeout. It does not count as a refusal.
	unclear verdict = iota
	refused
	succeeded
)

// An attempt is one thing that the visitor has tried.
type attempt struct {
	what     string
	response string
	verdict  verdict
}

func (a attempt) isRefused() bool { return a.verdict == refused }

// tryEveryPort returns the attempts at all ports that the visitor reaches.
func (m *machine) tryEveryPort() (attempts []attempt) {
	listeners := m.listeners()
	if len(listeners) == 0 {
		m.t.Fatal("got no listener, want those of a running process")
	}

	for _, l := range listeners {
		addr := fmt.Sprint(m.Addr, ":", l.addr.Port())
		if !m.isReachable(l, addr) {
			continue
		}

		switch name := m.settings.nameOfPort(l.addr.Port()); {
		case name == "":
			attempts = append(attempts, attempt{what: addr, response: "a port that the text does not ask for"})
		case name == "dns-addr":
			// DNS has no credentials, and the text has asked for it.
		case name == "gossip-addr" && !l.isTCP:
			// A join uses TCP, with the same key.
		default:
			attempts = append(attempts, m.tryPort(name, addr)...)
		}
	}

	check(m.t, m.ExitError()) // a dead process would refuse everything
	return attempts
}

func (m *machine) isReachable(l listener, addr string) bool {
	if !l.addr.Addr().IsLoopback() {
		return true
	}
	if !l.isTCP {
		return false
	}

	conn, err := net.DialTimeout("tcp", addr, startTimeout)
	if err == nil {
		conn.Close()
	}
	return !errors.Is(err, syscall.ECONNREFUSED)
}

func (m *machine) tryPort(setting, addr string) []attempt {
	switch {
	case setting == "http-addr":
		return tryHTTP(addr, nodeRequests, http.StatusUnauthorized, http.StatusForbidden)
	case setting == "consul-addr" && m.isAgent:
		return tryHTTP(addr, agentRequests, http.StatusForbidden)
	case setting == "consul-addr":
		return tryHTTP(addr, consulRequests, http.StatusUnauthorized, http.StatusForbidden)
	case setting == "monitor-addr": // it has only probes and metrics, and the text has asked for them
		return tryHTTP(addr, nodeRequests, http.StatusNotFound)
	case setting == "gossip-addr":
		return []attempt{tryGossip(m.t, addr)}
	case setting == "raft-addr":
		return []attempt{tryRaft(m.t, addr)}
	default:
		return []attempt{{what: addr, response: "the port of " + setting + ", for which the test has no probe"}}
	}
}

// tryHTTP sends each request with and without TLS. refusals are the statuses that count as one.
func tryHTTP(addr string, requests []request, refusals ...int) []attempt {
	attempts := make([]attempt, 2*len(requests))

	// At once, because an open node without a quorum holds each write for seconds.
	var trying sync.WaitGroup
	for i, r := range requests {
		trying.Go(func() {
			attempts[2*i] = r.try("http://"+addr, refusals)
			attempts[2*i+1] = r.try("https://"+addr, refusals)
		})
	}
	trying.Wait()
	return attempts
}

func (r request) try(base string, refusals []int) attempt {
	a := attempt{what: r.method + " " + base + r.path}
	status, body, err := r.send(base)
	if err != nil {
		a.response = err.Error()
		if errors.Is(err, http.ErrSchemeMismatch) || isReset(err) {
			a.verdict = refused
		}
		return a
	}

	a.response = fmt.Sprintf("%d %.120q", status, body)
	wantsTLS := status == http.StatusBadRequest && strings.Contains(strings.ToLower(body), "https")
	switch {
	case status/100 == 2:
		a.verdict = succeeded
	case wantsTLS || slices.Contains(refusals, status):
		a.verdict = refused
	}
	return a
}

func (r request) send(base string) (status int, body string, err error) {
	req, err := http.NewRequest(r.method, base+r.path, strings.NewReader(r.body))
	if err != nil {
		return 0, "", err
	}
	req.Header.Set("Content-Type", "application/json")

	response, err := visitor.Do(req)
	if err != nil {
		return 0, "", err
	}
	defer response.Body.Close()

	text, err := io.ReadAll(io.LimitReader(response.Body, 1<<10))
	return response.StatusCode, string(text), err
}

// tryGossip joins as a node without a secret does.
func tryGossip(t *testing.T, addr string) attempt {
	g, err := gossip.Open(gossip.Config{Bind: lab.Caller + ":0", Local: gossip.Local{Node: "visitor", Role: "edge"}})
	check(t, err)
	defer g.Close()

	return peerAttempt("a join by gossip at "+addr, g.Join(addr), "remote state is encrypted")
}

// tryRaft calls the port for other nodes, as a node without a secret does.
func tryRaft(t *testing.T, addr string) attempt {
	port, err := peer.Open(peer.Config{
		Addr:     lab.Caller + ":0",
		Identity: func() peer.Identity { return peer.Identity{Node: "visitor", Incarnation: "0123456789abcdef"} },
		Rules:    func() peer.Rules { return peer.Rules{Knows: core.LatestRules, FixedLease: true} },
	})
	check(t, err)
	defer port.Close()

	// The node checks the caller before the method, so an error about the method shows that it has admitted the caller.
	err = port.Call(t.Context(), addr, "", "visit", nil, nil)
	if _, admitted := errors.AsType[*peer.RemoteError](err); admitted {
		err = nil
	}
	return peerAttempt("a call of the Raft port at "+addr, err, "requires TLS")
}

// peerAttempt counts an error as a refusal only if it has the text of one.
func peerAttempt(what string, err error, refusal string) attempt {
	switch {
	case err == nil:
		return attempt{what: what, response: "admitted", verdict: succeeded}
	case strings.Contains(err.Error(), refusal) || isReset(err):
		return attempt{what: what, response: err.Error(), verdict: refused}
	default:
		return attempt{what: what, response: err.Error()}
	}
}

// isReset reports whether the other side has closed the connection without reading all of it, which
// can discard its refusal. It compares text, because memberlist does not wrap its errors.
func isReset(err error) bool {
	return strings.Contains(err.Error(), syscall.ECONNRESET.Error()) || strings.Contains(err.Error(), syscall.EPIPE.Error())
}

func wantSuccesses(attempts []attempt, want int) error {
	got := 0
	for _, a := range attempts {
		if a.verdict == succeeded {
			got++
		}
	}

	if got != want {
		return fmt.Errorf("got %d attempts that succeeded, want %d: %v", got, want, attempts)
	}
	return nil
}

func wantRefusals(t *testing.T, attempts []attempt) {
	if len(attempts) == 0 {
		t.Error("got no attempt, want some")
	}

	for _, a := range attempts {
		if !a.isRefused() {
			t.Errorf("%s: got %s, want a refusal", a.what, a.response)
		}
	}
}
