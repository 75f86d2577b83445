package doctor

import "fmt"

const (
	metricStarved = "rollcall_cpu_starved_ratio"
	metricWaiting = "rollcall_admission_waiting"
)

// From these values on, a node lacks CPU time.
const (
	starvedRatio   = 0.2
	crowdedClients = 100
)

// cpuStatus is what a node's metrics say about its CPU time. It is zero for a node without them.
type cpuStatus struct {
	starved float64 // share of the last 30 s
	waiting float64 // clients that wait for admission
}

func readCPUStatus(m metricFamilies) cpuStatus {
	s := cpuStatus{starved: m.gauge(metricStarved)}
	for _, step := range m[metricWaiting].GetMetric() {
		s.waiting += step.GetGauge().GetValue()
	}
	return s
}

func (v *endpointReport) checkCPU() (out []finding) {
	if v.cpu.starved >= starvedRatio {
		out = append(out, finding{
			verdictWarn, "cpu", fmt.Sprintf("%s is starved of CPU: it waited to run for %.0f %% of the last 30 s, which delays commits and can cause elections", v.node, 100*v.cpu.starved),
			"raise or remove its CPU limit, move other busy programs off its machine, and check that it does not swap; if it uses all its CPUs, add CPUs or edges (--edge)",
		})
	}
	if v.cpu.waiting >= crowdedClients {
		out = append(out, finding{
			verdictWarn, "cpu", fmt.Sprintf("%.0f clients wait for admission at %s: they arrive faster than its CPUs can serve them", v.cpu.waiting, v.node),
			"nothing, if a crowd is reconnecting and the number falls; otherwise add CPUs or edges (--edge), and let clients keep their connections",
		})
	}
	return out
}
