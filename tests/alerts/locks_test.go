//go:build deploy && linux

package alerts_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// Node n2 is cut off, and keeps showing a holder. Node n1 restarts before the lock flaps.
const lockCases = `
rule_files: [%q]
tests:
  - interval: 1m
    input_series:
      - {series: 'rollcall_last_commit_age_seconds{job="a", instance="n1"}', values: 1x30}
      - {series: 'rollcall_last_commit_age_seconds{job="a", instance="n2"}', values: 1+60x30}
      - {series: 'rollcall_lock_holders{job="a", instance="n1", lock="scheduler"}', values: 1x4 0x4 stale}
      - {series: 'rollcall_lock_holders{job="a", instance="n2", lock="scheduler"}', values: 1x30}
      - {series: 'rollcall_lock_acquisitions_total{job="a", instance="n1", lock="scheduler"}', values: 50x9 0x4 0+1x15}
    promql_expr_test:
      - {expr: %[2]q, eval_time: 4m}
      - {expr: %[2]q, eval_time: 6m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: %[2]q, eval_time: 20m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: %[3]q, eval_time: 17m}
      - {expr: %[3]q, eval_time: 30m, exp_samples: [{labels: '{}', value: 15}]}
`

func TestLockQueriesOfTheManual(t *testing.T) {
	t.Parallel()
	queries := regexp.MustCompile(`(.+)# no leader\n(.+)# flapping\n`).FindStringSubmatch(read(t, runbookFile))
	if queries == nil {
		t.Fatalf("%s lacks the queries", runbookFile)
	}
	rules, err := filepath.Abs(rulesFile)
	check(t, err)
	cases := filepath.Join(t.TempDir(), "cases.yaml")
	check(t, os.WriteFile(cases, fmt.Appendf(nil, lockCases, rules, queries[1], queries[2]), 0o600))
	clustertest.Output(t, exec.Command(findProgram(t, "promtool"), "test", "rules", cases))
}
