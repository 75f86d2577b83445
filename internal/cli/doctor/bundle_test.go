package doctor

import (
	"archive/tar"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// serveNode starts a node whose responses have the word marker wherever a user's name can be.
// Its cluster has a second node, which is dead.
func serveNode(t *testing.T, id string) (addr string) {
	t.Helper()
	responses := map[string]string{
		wire.PathServices:  `{}`,
		wire.PathReady:     `ready`,
		wire.PathAccess:    `{"mode":"` + wire.AccessOptional + `"}`,
		wire.PathUnsecured: `{"clients":[{"address":"marker","id":"marker","no_token":true}]}`,
		wire.PathNode:      `{"id":"n1","version":"v1","future":"marker"}`,
		wire.PathSettings:  `{"settings":[{"name":"join","value":"http://me:marker@n2"}]}`,
		wire.PathCluster: `{"cluster_id":"c1","leader":"n1","protection":{"holds":[{"service":"marker","reason":"9 of 20 leases of service marker fell silent"}]},
			"nodes":[{"id":"n1","role":"leader","gossip":"alive"},{"id":"n2","role":"edge","gossip":"dead","http_addr":"bad address"}]}`,
		wire.PathMetrics: "rollcall_leases 7\nrollcall_future{room=\"marker\"} 1\n" +
			"# TYPE rollcall_backup_interval_seconds gauge\nrollcall_backup_interval_seconds 60\n" +
			"# TYPE rollcall_backup_last_success_timestamp_seconds gauge\nrollcall_backup_last_success_timestamp_seconds 1.7e9\n",
		"/debug/pprof/goroutine": "goroutine profile",
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(wire.HeaderNode, id)
		w.Header().Set(wire.HeaderLeader, id)
		w.Header().Set(wire.HeaderStaleness, "1")
		if body, ok := responses[r.URL.Path]; ok {
			fmt.Fprint(w, body)
		} else {
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

// unpack returns the names and contents of a bundle's files as one text.
func unpack(t *testing.T, bundle string) string {
	t.Helper()
	compressed, err := gzip.NewReader(strings.NewReader(bundle))
	if err != nil {
		t.Fatal(err)
	}
	var all strings.Builder
	for files := tar.NewReader(compressed); ; {
		header, err := files.Next()
		if err != nil {
			return all.String()
		}
		if !filepath.IsLocal(header.Name) {
			t.Errorf("the bundle has the file %s", header.Name)
		}
		content, _ := io.ReadAll(files)
		fmt.Fprintf(&all, "%s:\n%s\n", header.Name, content)
	}
}

func TestBundleHasWhatNodesGiveWithoutNames(t *testing.T) {
	addr, file := serveNode(t, "n1"), filepath.Join(t.TempDir(), "bundle.tar.gz")
	t.Setenv("ROLLCALL_DEBUG_ADDR", addr)
	out, summary := rollcall.Run(t, 0, "doctor", "--addr", addr+",http://"+addr, "--bundle", file)
	if !strings.Contains(out, "marker") || !strings.Contains(summary, "nodes/n1/metrics.txt") || !strings.Contains(summary, "journalctl") {
		t.Errorf("the output is\n%s%s", out, summary)
	}
	content, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	all := unpack(t, string(content))
	for _, want := range []string{
		"/manifest.json:", "a client came to n1", "but one is due every 1m", `"version": "v1"`, `"cluster_id": "c1"`, "(hidden)n2",
		"rollcall_leases 7", "Left out: 1 series of rollcall_future", "goroutine profile", "404 Not Found", "gossip sees it as dead",
	} {
		if !strings.Contains(all, want) {
			t.Errorf("the bundle lacks %q", want)
		}
	}
	if strings.Contains(all, "marker") || strings.Count(all, "/status.json:") != 1 {
		t.Errorf("the bundle has a name, or a node twice:\n%s", all)
	}
}

func TestBundleOnStandardOutputStaysInItsDirectory(t *testing.T) {
	out, findings := rollcall.Run(t, 0, "doctor", "--addr", serveNode(t, "../../../n1"), "--bundle", "-")
	if all := unpack(t, out); !strings.Contains(all, "no debug address") || !strings.Contains(findings, "the leader is") {
		t.Errorf("got\n%s%s", all, findings)
	}
}

func TestBundleRefusesWrongFlags(t *testing.T) {
	addr, dir := serveNode(t, "n1"), t.TempDir()
	for _, args := range [][]string{
		{"--bundle", ""}, {"--bundle", dir}, {"--debug-addr", addr}, {"--bundle", "-", "--debug-addr", "no port"}, {"--bundle", "-", "--addr", "http://me:password@" + addr},
	} {
		rollcall.Run(t, 2, append([]string{"doctor", "--addr", addr}, args...)...)
	}
	if _, text := rollcall.Run(t, 1, "doctor", "--addr", addr, "--bundle", filepath.Join(dir, "missing", "b")); !strings.Contains(text, "not written") {
		t.Error(text)
	}
}

func TestBundleIsBounded(t *testing.T) {
	var a archive
	large := make([]byte, maxResponseBytes)
	for range 3 {
		a.add("file", "", large, nil)
	}
	if len(a.manifest.Files) != 2 || len(a.manifest.Missing) != 1 {
		t.Errorf("%d files, and missing: %v", len(a.manifest.Files), a.manifest.Missing)
	}
	if _, err := readBounded(strings.NewReader(string(large) + "x")); err == nil {
		t.Error("a response above the limit was accepted")
	}
}

func TestRedactionSeesThroughJSONEscapes(t *testing.T) {
	var a archive
	a.addJSON("file", "", []string{"http://me:pass&word@n1", "failed\nme:password@n2"}, nil)
	var got []string
	if err := json.Unmarshal(a.manifest.Files[0].content, &got); err != nil || !slices.Equal(got, []string{"(hidden)n1", "failed\n(hidden)n2"}) {
		t.Errorf("%v: %s", err, a.manifest.Files[0].content)
	}
}

func TestDoctorAsksForNoMetricsWithATenantsToken(t *testing.T) {
	r, err := (&doctorCommand{}).openEndpoint(serveNode(t, "n1"))
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	for _, namespaces := range [][]string{nil, {"tenant"}} {
		v := &endpointReport{access: &wire.Access{Token: &wire.Token{Namespaces: namespaces}}}
		if v.queryMetrics(t.Context(), r); (v.backups != nil) != (namespaces == nil) {
			t.Errorf("namespaces %v: got %+v", namespaces, v.backups)
		}
	}
}

func TestDoctorWarnsOfBackups(t *testing.T) {
	recent, old := time.Now().Add(-90*time.Minute), time.Now().Add(-3*time.Hour)
	for want, status := range map[string]backupStatus{
		"{ok backups the newest backup of n1": {last: recent},
		"{warn backups n1 has no backup yet ": {},
		"old, and its last attempt failed":    {last: recent, failing: true},
		"old, but one is due every 1h":        {last: old},
	} {
		e := healthyCluster()
		status.interval = time.Hour
		e.nodes["n1"].backups = &status
		if got := fmt.Sprint(e.findings()); !strings.Contains(got, want) || doctorError(e.findings(), e) != nil {
			t.Errorf("want %q and no failure in %s", want, got)
		}
	}
}
