package doctor

import (
	"net/http"
	"net/http/httptest"
	"regexp"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
)

// serveNodeInfo starts a ready node whose cluster has the leader n1 and the given further nodes.
func serveNodeInfo(t *testing.T, id, info, others string) *httptest.Server {
	fake := &clitest.FakeNode{Responses: map[string]string{
		"GET /readyz":     "ok",
		"GET /v1/node":    info,
		"GET /v1/cluster": `{"cluster_id":"c1","leader":"n1","nodes":[{"id":"n1","role":"leader","gossip":"alive"}` + others + `]}`,
	}}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(wire.HeaderNode, id)
		w.Header().Set(wire.HeaderLeader, "n1")
		w.Header().Set(wire.HeaderStaleness, "0")
		fake.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	return server
}

func TestDoctorFailsForTheFailingTasksOfEveryNode(t *testing.T) {
	edge := serveNodeInfo(t, "n2", `{"id":"n2","failing":[
		{"task":"send","subject":"n3","problem":"cannot send","cause":"reset","cure":"open the port","since_ms":90000},
		{"task":"flush","problem":"cannot flush","cure":"free \u001b[2Jspace","since_ms":5000}]}`, "")
	leader := serveNodeInfo(t, "n1", `{"id":"n1"}`, `,{"id":"n2","role":"edge","gossip":"alive","http_addr":"`+edge.Listener.Addr().String()+`"}`)
	out, _ := rollcall.Run(t, exit.Failed, "doctor", "--addr", leader.URL)
	for _, want := range []string{
		`fail +tasks +n2 cannot send \(n3, 1m ?30s\): reset\n +→ open the port\n`,
		`fail +tasks +n2 cannot flush \(5s\); an operator token shows the cause\n +→ [^\x1b]*space`,
	} {
		if !regexp.MustCompile(want).MatchString(out) {
			t.Errorf("want %q in:\n%s", want, out)
		}
	}
}

func TestDoctorWarnsIfTheTasksAreUnknown(t *testing.T) {
	expectFinding(t, serveNodeInfo(t, "n1", "no JSON", "").URL, `warn +tasks +n1 did not say whether`)
}

func TestDoctorOnlyWarnsOfTasksThatANodeWorksWithout(t *testing.T) {
	node := serveNodeInfo(t, "n1", `{"id":"n1","impaired":[{"task":"gossip_udp","subject":"n2","problem":"lacks UDP","cause":"lost","since_ms":9000}]}`, "")
	expectFinding(t, node.URL, `warn +tasks +n1 lacks UDP \(n2, 9s\): lost`)
}
