//go:build deploy && linux

package alerts_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// groupingConfig groups as the configuration of Debian's package does, but sooner.
const groupingConfig = `
global: {resolve_timeout: 2s}
route: {receiver: test, group_by: [alertname, cluster, service], group_wait: 3s, group_interval: 3s}
receivers: [{name: test, webhook_configs: [{url: %q, send_resolved: true}]}]
`

// TestWatchNotifiesAlertmanager lets 120 instances expire, and others replace them. Their
// alerts must make one notification, outlast resolve_timeout and a crash of the watch, and resolve.
func TestWatchNotifiesAlertmanager(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	notifications := make(chan string, 1000)
	webhook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var n struct {
			Status       string
			CommonLabels map[string]string
			Alerts       []struct{}
		}
		_ = json.NewDecoder(r.Body).Decode(&n) // the comparison shows a failure
		notifications <- fmt.Sprint(n.Status, " ", len(n.Alerts), " ", n.CommonLabels)
	}))
	t.Cleanup(webhook.Close)
	expect := func(want string, within time.Duration) {
		t.Helper()
		var got string
		select {
		case got = <-notifications:
		case <-time.After(within):
		}
		if got != want {
			t.Fatalf("got the notification %q, want %q", got, want)
		}
	}

	c := clustertest.New(t, localcluster.Config{Binary: rollcall, Size: 1}).Start()
	eventually(t, c.WaitReady)
	alertmanager := clustertest.Addr(t)
	write(t, filepath.Join(dir, "alertmanager.yml"), fmt.Sprintf(groupingConfig, webhook.URL))
	startServer(t, dir, alertmanager, findProgram(t, "prometheus-alertmanager", "alertmanager"),
		"--config.file=alertmanager.yml", "--storage.path=alertmanager", "--cluster.listen-address=")

	watch := clustertest.NewProcess(t, "watch")
	startWatch := func() {
		check(t, watch.Start(localcluster.Command(rollcall, "watch", "--addr", c.Nodes[0].HTTP, "--post", "http://"+alertmanager,
			"--format", "alertmanager", "--label", "cluster=shop", "--state", filepath.Join(dir, "state"), "--group-wait", "6s", "--grace", "1s", "--by-severity=false")))
	}
	startWatch()
	eventually(t, func(context.Context) error {
		if log := watch.LogTail(); !strings.Contains(log, "watching") {
			return fmt.Errorf("the watch has not begun:\n%s", log)
		}
		return nil
	})

	client, err := clientsdk.New(clientsdk.Config{Endpoints: []string{c.Nodes[0].HTTP}})
	check(t, err)
	defer client.Close()
	register := func(prefix string, ttl time.Duration) {
		var renewal wire.Heartbeats
		for i := range 120 {
			var grant wire.Grant
			_, _, err := client.Do(t.Context(), http.MethodPut, fmt.Sprint(wire.PathLeases, "/", prefix, i), nil,
				map[string]any{"service": "web", "ttl_ms": ttl.Milliseconds()}, &grant)
			check(t, err)
			renewal.Beats = append(renewal.Beats, [2]uint64{grant.Epoch, 1})
		}

		// Instances that were last heard from seconds apart would count as a crash loop.
		_, _, err := client.Do(t.Context(), http.MethodPost, wire.PathHeartbeats, nil, renewal, nil)
		check(t, err)
	}
	register("web-old-", 20*time.Second)

	const labels = " 120 map[alertname:RollcallInstanceDied cluster:shop namespace:default service:web severity:critical]"
	expect("firing"+labels, 2*time.Minute)
	expect("", 10*time.Second)
	watch.Kill()
	startWatch()
	expect("", 30*time.Second) // includes a resend
	register("web-new-", time.Hour)
	expect("resolved"+labels, 2*time.Minute)
}
