//go:build deploy && linux

package kubernetes_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// reportTimeout covers the interval and the grace period of report.yaml.
const reportTimeout = 8*time.Minute + timeout

// receiver is a pod that gets the alerts of a release.
type receiver struct {
	*namespace
	pod pod
}

// addReceiver gives the nodes a webhook, by notifySecret.
func (r *release) addReceiver() receiver {
	webhook := r.startShop(shopPod{name: "receiver", role: "receive"})
	r.kubectl("expose", "pod", webhook.name, "--port", "8080")
	r.kubectl("create", "secret", "generic", "receivers", "--from-literal", "notify=webhook=http://receiver:8080/")

	old := r.awaitPods(3)
	must(r.t, r.apply("notifySecret=receivers"))
	r.awaitPods(3, old...)
	return receiver{namespace: r.namespace, pod: webhook}
}

// titles returns the titles of the alerts so far, without their durations.
func (r receiver) titles() (titles []string) {
	r.t.Helper()
	for line := range strings.Lines(r.kubectl("logs", r.pod.name)) {
		var alert struct{ Title string }
		must(r.t, json.Unmarshal([]byte(line), &alert))
		title, _, _ := strings.Cut(alert.Title, " after ")
		titles = append(titles, title)
	}
	return titles
}

// awaitTitles waits until exactly these alerts have arrived.
func (r receiver) awaitTitles(want ...string) {
	r.t.Helper()
	poller.Retry(r.t, reportTimeout, func() error {
		got := r.titles()
		if len(got) > len(want) {
			r.t.Fatalf("got the alerts %q, want only %q", got, want)
		}
		if !slices.Equal(got, want) {
			return fmt.Errorf("got the alerts %q, want %q", got, want)
		}
		return nil
	})
}

func TestFailedAndMissedRunsRaiseAlerts(t *testing.T) {
	onlyInFull(t)
	user := newReader(startCluster(t))
	nodes := user.install()
	webhook := nodes.addReceiver()
	apps := user.deployApplications(nodes)

	const (
		failed    = "rollcall critical: job report has failed"
		recovered = "rollcall: job report is ok again"
		late      = "rollcall critical: job report is late"
	)

	// The first run fails, and the next is one that Kubernetes schedules.
	apps.kubectl("set", "env", "cronjob/report", "FAIL=1")
	await(t, func() error {
		if active := apps.kubectl("get", "cronjob/report", "--output", "jsonpath={.status.active}"); active != "" {
			return fmt.Errorf("a scheduled run may lack the variable: %s", active)
		}
		return nil
	})
	apps.runReport("broken", "Failed")
	webhook.awaitTitles(failed)
	apps.kubectl("set", "env", "cronjob/report", "FAIL-")
	webhook.awaitTitles(failed, recovered)

	apps.kubectl("patch", "cronjob/report", "--patch", `{"spec": {"suspend": true}}`)
	webhook.awaitTitles(failed, recovered, late)
	apps.awaitReportState(wire.JobLate)
}
