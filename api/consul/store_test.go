package consul_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/consul"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/agent/state"
	"github.com/rollcall/rollcall/internal/catalog"
)

// flushLink is as much of a Link as writes need.
type flushLink struct {
	consul.Link
	noLeader, hangs bool
	err             error
	flushes         int
	relayed         wire.RelayResult
}

func (l *flushLink) Contact() (bool, time.Duration, bool) { return !l.noLeader, 0, true }

func (l *flushLink) Flush(ctx context.Context) error {
	if l.flushes++; l.hangs {
		<-ctx.Done()
		return ctx.Err()
	}
	return l.err
}

func (l *flushLink) Relay(context.Context, wire.Relay) (wire.RelayResult, error) {
	return l.relayed, nil
}

// writingAgent is an agent that admits everybody.
type writingAgent struct {
	*consul.Agent
	t *testing.T
}

func (*writingAgent) AuthorizeRequest(context.Context, *http.Request, string, string, string, string) (string, error) {
	return "", nil
}

// put sends "path body", checks the status and a part of the response, and returns its warning.
func (a *writingAgent) put(request string, status int, text string) string {
	a.t.Helper()
	path, body, _ := strings.Cut(request, " ")
	w := httptest.NewRecorder()
	a.ServeHTTP(w, httptest.NewRequest(http.MethodPut, "http://localhost/v1/agent/"+path, strings.NewReader(body)))
	if w.Code != status || !strings.Contains(w.Body.String(), text) {
		a.t.Errorf("%s: %d %s\nwant %d %s", request, w.Code, w.Body, status, text)
	}
	return w.Header().Get("Warning")
}

// newWritingAgent returns the agent of the node "m". Its store does not run, and so probes nothing.
func newWritingAgent(t *testing.T) (*writingAgent, *state.Store, *flushLink) {
	store, err := state.Open(state.Config{Node: "m", Address: "192.0.2.9"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { store.Close() })
	n, link := &writingAgent{t: t}, &flushLink{relayed: wire.RelayResult{Status: http.StatusForbidden, Body: "bound to agent:m"}}
	if n.Agent, err = consul.NewAgent(consul.Config{Access: n}, consul.AgentConfig{Name: "m", Local: store, Link: link}); err != nil {
		t.Fatal(err)
	}
	return n, store, link
}

func TestAgentTakesHTTPAndTCPChecks(t *testing.T) {
	n, store, _ := newWritingAgent(t)
	n.put(`service/register {"Name":"web","Checks":[{"TTL":"1ms"},{"id":"port","TCP":"web:80","Interval":"5s"},
		{"HTTP":"https://web/","Interval":"10s","Timeout":"2s","Header":{"X_A":["b"]},"tls_skip_verify":true,"Args":null,"GRPC":"","TTL":null}]}`, 200, "")
	r := store.Snapshot().Records["service/web@m"]
	if got := fmt.Sprint(r.Checks[0].TTL, r.Checks[1].ID, r.Checks[1].Type, r.Checks[2].Interval, r.Checks[2].Timeout, r.Checks[2].Probe.Header,
		r.Checks[2].Probe.TLSSkipVerify, r.Host); got != "1msporttcp10s 2s map[X_A:[b]] true" {
		t.Errorf("record: %s", got)
	}
	n.put("check/pass/port", 400, "no TTL")

	for check, text := range map[string]string{
		`"HTTP":"http://web/"`:          "Interval must be",
		`"TTL":"1s","Interval":"1s"`:    "cannot both",
		`"Notes":"x"`:                   "TTL must be",
		`"TTL":"1s","OutputMaxSize":-1`: "OutputMaxSize",
		`"TCP":"web:80","Interval":"1s","FailuresBeforeWarning":2`: "FailuresBeforeWarning",
		`"HTTP":"ftp://web/","Interval":"1s"`:                      "invalid registration",
		`"Args":["true"],"Interval":"1s"`:                          "no script",
		`"docker_container_id":"c","TTL":"1s"`:                     "Docker",
		`"H2PING":"web:80","Interval":"1s"`:                        "no H2PING",
		`"UDP":"web:80","Interval":"1s"`:                           "no UDP",
		`"alias_service":"db"`:                                     "no alias",
	} {
		n.put(`service/register {"Name":"bad","Checks":[{"TTL":"1s"},{`+check+`}]}`, 400, text)
		n.put(`check/register {"Name":"bad",`+check+`}`, 400, text)
	}
	n.put(`service/register {"Name":"bad","Checks":[{}]}`, 400, "empty")
	n.put(`service/register {"Name":"bad","Owner":"a"}`, 400, `unknown field "Owner"`)
}

func TestAgentKeepsChecksWithoutAServiceInItsNode(t *testing.T) {
	n, store, _ := newWritingAgent(t)
	node := func() *catalog.Record { return store.Snapshot().Records["node/m"] }
	n.put(`check/register {"Name":"disk","TTL":"1m"}`, 200, "")
	n.put("check/pass/disk", 200, "")
	n.put("maintenance?enable=true&reason=kernel", 200, "")
	if c := node().Checks; len(c) != 2 || c[0].Status != catalog.Passing || !c[1].IsMaintenance() || c[1].Notes != "kernel" {
		t.Errorf("checks: %+v", c)
	}
	n.put("maintenance?enable=false", 200, "")
	n.put("check/deregister/disk", 200, "")
	if c := node().Checks; len(c) != 0 {
		t.Errorf("checks: %+v", c)
	}
}

func TestAgentWaitsBrieflyForTheCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, _, link := newWritingAgent(t)
		n.put(`service/register {"ID":"a","Name":"web","Check":{"TTL":"1m"}}`, 200, "")
		n.put("check/pass/service:a", 200, "")
		n.put(`service/register {"ID":"a","Name":"web","Check":{"TTL":"1m"}}`, 200, "")
		n.put("check/pass/service:a?note=other", 200, "")
		if link.flushes != 2 {
			t.Errorf("%d flushes, want 2", link.flushes)
		}
		link.noLeader, link.err = true, errors.New("revoked")
		for range 2 { // the cluster lacks a repeated write, too
			if warning := n.put("check/fail/service:a", 200, ""); !strings.Contains(warning, "revoked") {
				t.Errorf("the warning is %q", warning)
			}
		}
		link.noLeader, link.err = false, errors.New("over quota")
		if warning := n.put("check/pass/service:a", 200, ""); !strings.Contains(warning, "over quota") {
			t.Errorf("the warning is %q", warning)
		}
		link.hangs = true
		began := time.Now()
		if warning := n.put("service/deregister/a", 200, ""); time.Since(began) != time.Second || !strings.Contains(warning, "no response") {
			t.Errorf("the write took %v, with the warning %q", time.Since(began), warning)
		}
	})
}

func TestFileServiceIsStrictAndReplacesChecks(t *testing.T) {
	n, store, _ := newWritingAgent(t)
	for _, body := range []string{`{"name":"db","prot":1}`, `{"name":"db","weights":{"pasing":1}}`, `{"name":"db","check":{"tcp":"db:1"}}`} {
		if _, err := consul.ParseFileService([]byte(body)); err == nil {
			t.Errorf("%s was taken", body)
		}
	}
	for _, id := range []string{"old", "new"} {
		f, err := consul.ParseFileService([]byte(`{"name":"db","check":{"id":"` + id + `","ttl":"1s"}}`))
		if err == nil {
			err = store.Put(t.Context(), "service/db@m", func(e *catalog.Edit) error { f.ApplyTo(e, "m"); return nil })
		}
		if r := store.Snapshot().Records["service/db@m"]; err != nil || !r.FromFile || len(r.Checks) != 1 || r.Checks[0].ID != id {
			t.Fatalf("%+v, %v", r, err)
		}
	}
	if n.put(`service/register {"Name":"db"}`, 200, ""); store.Snapshot().Records["service/db@m"].FromFile {
		t.Error("a registration has left FromFile set")
	}
}

func TestAgentTakesEveryKeyOfConsul(t *testing.T) {
	n, _, _ := newWritingAgent(t)
	const check = `"Name":"c","Notes":"","Status":"","ServiceID":"web","ScriptArgs":[],"Script":"","DockerContainerID":"","Shell":"","TTL":"",
		"HTTP":"http://web/","Method":"GET","Header":{},"Body":"","DisableRedirects":false,"TCP":"","TCPUseTLS":false,"UDP":"","GRPC":"",
		"GRPCUseTLS":false,"H2PING":"","H2PingUseTLS":false,"OSService":"","AliasNode":"","AliasService":"","TLSServerName":"","TLSSkipVerify":false,
		"Interval":"1s","Timeout":"","SuccessBeforePassing":0,"FailuresBeforeWarning":0,"FailuresBeforeCritical":0,"OutputMaxSize":0,
		"DeregisterCriticalServiceAfter":"5s"`
	n.put(`service/register {"Kind":"","ID":"web","Name":"web","Tags":[],"Address":"","TaggedAddresses":{},"Meta":{},"Port":0,"Ports":[],
		"SocketPath":"","Weights":{"Passing":1,"Warning":1},"Token":"","EnableTagOverride":false,"Locality":{"Region":"","Zone":""},"Proxy":{"Mode":""},
		"Connect":{"Native":false},"Namespace":"","Partition":"","Check":{},"Checks":[{"CheckID":"c","ProxyHTTP":"","ProxyGRPC":"",`+check+`}]}`, 200, "")
	n.put(`check/register {"ID":"c","Token":"","Namespace":"default","Partition":"",`+check+`}`, 200, "")
}

func TestRefusedCatalogWriteNamesTheTokenThatItNeeds(t *testing.T) {
	n, _, _ := newWritingAgent(t)
	for path, want := range map[string]bool{"catalog/register": true, "catalog/deregister": true, "session/create": false} {
		w := httptest.NewRecorder()
		n.ServeHTTP(w, httptest.NewRequest(http.MethodPut, "http://localhost/v1/"+path, nil))
		if w.Code != http.StatusForbidden || strings.Contains(w.Body.String(), "--id '*'") != want {
			t.Errorf("%s: %d %s", path, w.Code, w.Body)
		}
	}
}

func TestAgentPassesOnTheRefusalOfAService(t *testing.T) {
	refusal := wire.RelayResult{Status: http.StatusForbidden, Body: "some words", Subcode: wire.SubcodeBoundToServices}
	n, _, link := newWritingAgent(t)
	link.relayed = refusal

	w := httptest.NewRecorder()
	n.ServeHTTP(w, httptest.NewRequest(http.MethodPut, "http://localhost/v1/catalog/register", strings.NewReader("{}")))
	if got := w.Body.String(); got != refusal.Body {
		t.Errorf("got %q, want %q", got, refusal.Body)
	}
}
