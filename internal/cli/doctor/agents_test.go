package doctor

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
)

func TestDoctorNamesAgentsThatNeedAttention(t *testing.T) {
	server := rollcalltest.New(t)
	add := func(ns, name string, meta map[string]string) {
		reg := wire.Registration{Service: "rollcall-agent", TTLMS: time.Hour.Milliseconds(), Meta: meta}
		if _, err := server.Client(clientsdk.Config{Namespace: ns}).Grant(t.Context(), "agent:"+name, reg, clientsdk.GrantOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	add("shop", "marker1", map[string]string{"version": "v0.0.1", "refused": "1: marker@m1 (not covered)"})
	add("", "marker2", map[string]string{"version": "v0.0.1", "problem.docker": "marker has a bad label", "problem.rollcall.port": "marker has the ports [80 443]"})
	add("", "marker3", map[string]string{"version": "v0.0.1", "problem.closed-port": "marker needs it"})

	for i := range 7 {
		add("", fmt.Sprint("old", i), nil)
	}
	var bundle, findings strings.Builder
	rollcall.Exec([]string{"doctor", "--addr", server.URL, "--bundle", "-"}, &bundle, &findings)
	for _, want := range []string{
		"refuses services of 1 agent: agent:marker1 in shop, 1: marker@m1 (not covered)", "with a --service for each",
		"1 agent: agent:marker2, docker: marker has a bad label", "agent:old0, too old to report it", "; and 2 more\n",
		"warn  agents        containers of 1 agent are ambiguous: agent:marker2, marker has the ports [80 443]", "add the label rollcall.port=NUMBER",
		"cannot write to the Consul API of 1 agent: agent:marker3, marker needs it", "--consul-token-file and give its programs that token, or with --insecure",
	} {
		if !strings.Contains(findings.String(), want) {
			t.Errorf("%q is missing in:\n%s", want, &findings)
		}
	}
	if text := unpack(t, bundle.String()); strings.Contains(text, "marker") || !strings.Contains(text, "refuses services of 1 agent") {
		t.Errorf("the bundle has:\n%s", text)
	}
}

func TestDoctorComparesAgentsWithTheNodesVersions(t *testing.T) {
	e := healthyCluster()
	e.nodes["n1"].version, e.nodes["n2"].version = "v1", "v2"
	e.agents = []agentReport{{name: "agent:a", version: "v1"}, {name: "agent:b", version: "v2"}}
	if f := e.checkAgents(); len(f) != 1 || f[0].Verdict != verdictOK {
		t.Errorf("during an upgrade: %v", f)
	}
	e.nodes["n1"].version = "v2"
	if f := e.checkAgents(); len(f) != 1 || f[0].Verdict != verdictWarn || !strings.HasSuffix(f[0].Found, "1 agent: agent:a, v1") {
		t.Errorf("after it: %v", f)
	}
}
