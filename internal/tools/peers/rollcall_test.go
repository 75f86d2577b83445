package main

import (
	"encoding/json"
	"fmt"
	"testing"
)

// A run of renewals also reports how fast its leases were granted. That must not be taken
// for the rate of the renewals.
func TestResultsAreRead(t *testing.T) {
	for _, c := range []struct {
		name, result string
		want         sample
	}{
		{
			"renewals", `{"renewals_per_s":1000,"grants_per_s":4500,"latency_ms":{"p50":2,"p99":3},"beats_per_request":10,"all_nodes":{"cpu_us_per_request":500}}`,
			sample{1000, 2, 3, 50},
		},
		{"nodes that do not report their processor time", `{"renewals_per_s":1000,"beats_per_request":1}`, sample{1000, 0, 0, unknown}},
	} {
		var r benchResult
		if err := json.Unmarshal([]byte(c.result), &r); err != nil {
			t.Fatal(err)
		}
		if got := r.renewals(); fmt.Sprint(got) != fmt.Sprint(c.want) { // as text, because NaN is not equal to itself
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}
