//go:build deploy && linux

package kubernetes_test

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/testenv"
)

func render(t *testing.T, values string) (string, error) {
	testenv.NeedPrograms(t, "helm")
	const required = "image.repository=registry.example/rollcall,image.tag=1,existingSecret=own"
	return output(exec.Command("helm", "template", "rollcall", chart, "--set", required, "--set", values))
}

func TestWrongValuesAreRefusedWithAdvice(t *testing.T) {
	for values, advice := range map[string]string{
		"image.repository=":       "No image of rollcall is published",
		"existingSecret=":         "every run would generate another secret",
		"replicas=2":              "must be 1, 3 or 5",
		"replicaCount=3":          "replicaCount",
		"storage.size=10GB":       "10GB",
		"fullnameOverride=1.a":    "begins with a letter",
		"settings.data_dir=/x":    "the chart decides it",
		"settings.backup-dir=/x":  "backups.enabled",
		"settings.allowed-hosts=": "allowedHosts",
		"settings.quorum-wait=1m": "quorumWaitSeconds",

		"extraEnv[0].name=ROLLCALL_DATA_DIR":                   "remove ROLLCALL_DATA_DIR from extraEnv",
		"extraEnv[0].name=ROLLCALL_CONFIG":                     "use the value settings",
		"extraVolumes[0].name=data":                            "rename the volume data",
		"sidecars[0].image=busybox":                            "name",
		"spread.keepApart=true,spread.machines=ScheduleAnyway": "needs spread.machines",
	} {
		_, err := render(t, values)
		wantRefusal(t, err, advice)
	}
}

func TestOptionalValuesAreRendered(t *testing.T) {
	for values, want := range map[string]string{
		"podMonitor.enabled=true":             "kind: PodMonitor",
		"quorumWaitSeconds=0":                 "ROLLCALL_QUORUM_WAIT, value: 0s",
		"quorumWaitSeconds=null":              "terminationGracePeriodSeconds: 930",
		"tlsSecret=web":                       `secretName: "web"`,
		"notifySecret=slack":                  `secretKeyRef: {name: "slack", key: notify}`,
		"allowedHosts={a.example}":            `"a.example,rollcall,`,
		"image.pullSecrets[0].name=registry":  `imagePullSecrets: [{"name":"registry"}]`,
		"service.extraPorts[0].port=8500":     "- port: 8500",
		"storage.storageClass=fast":           `storageClassName: "fast"`,
		"settings=null,image.tag=12345678901": "rollcall:12345678901",

		"serviceAccount.name=own":                   `serviceAccountName: "own"`,
		"serviceAccount.automountToken=true":        "automountServiceAccountToken: true",
		"spread.keepApart=true,replicas=5":          "minDomains: 5",
		"serviceAccount=null,spread.keepApart=null": "nodeTaintsPolicy: Ignore", // as with --reuse-values
	} {
		if out, err := render(t, values); !strings.Contains(out, want) {
			t.Errorf("%s gives no %s: %v", values, want, err)
		}
	}
}
