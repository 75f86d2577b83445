package doctor

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/cli/exit"
)

func serveCPUMetrics(t *testing.T, starved float64, handshakes, requests int) string {
	return serveMetrics(t, func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, "# TYPE %[1]s gauge\n%[1]s %[2]v\n", metricStarved, starved)
		fmt.Fprintf(w, "# TYPE %[1]s gauge\n%[1]s{step=\"handshake\"} %[2]d\n%[1]s{step=\"request\"} %[3]d\n", metricWaiting, handshakes, requests)
	})
}

func TestDoctorReportsALackOfCPU(t *testing.T) {
	expectFinding(t, serveCPUMetrics(t, 0.48, 0, 0), `warn +cpu +n1 is starved of CPU: it waited to run for 48 % .*\n.*CPU limit`)
	expectFinding(t, serveCPUMetrics(t, 0, 70, 50), `warn +cpu +120 clients wait for admission at n1.*\n.*add CPUs or edges`)
	if out, _ := rollcall.Run(t, exit.Done, "doctor", "--addr", serveCPUMetrics(t, 0.1, 5, 5)); strings.Contains(out, "warn") {
		t.Errorf("a busy node gets a warning:\n%s", out)
	}
}
