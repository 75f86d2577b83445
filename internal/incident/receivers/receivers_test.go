package receivers

import (
	"os"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

func TestOnlyTheTemplateHashFollowsATemplateFile(t *testing.T) {
	t.Chdir(t.TempDir())
	metrics := prometheus.NewRegistry()
	g, err := NewGroup(Config{}, nil, metrics)
	if err != nil {
		t.Fatal(err)
	}

	type hashes struct{ template, receivers float64 }
	export := func(source string) hashes {
		if err := os.WriteFile("t.json", []byte(source), 0o600); err != nil {
			t.Fatal(err)
		}
		list, err := Parse([]Spec{{{"webhook", "http://a"}, {"template", "@t.json"}}, {{"webhook", "http://a"}, {"template", "teams"}, {"name", "shipped"}}})
		if err != nil {
			t.Fatal(err)
		}

		g.exportHashes(list)
		families, err := metrics.Gather() // sorted by name
		if err != nil || len(families) != 2 || len(families[0].GetMetric()) != 1 {
			t.Fatalf("got %v, %v; want one series for each hash", families, err)
		}
		return hashes{families[0].GetMetric()[0].GetGauge().GetValue(), families[1].GetMetric()[0].GetGauge().GetValue()}
	}

	first := export(`{"a":"${text}","b":1}`)
	if got := export("{\r\n  \"b\": 1,\r\n  \"a\": \"${text}\"\r\n}\r\n"); got != first {
		t.Errorf("another layout changed %v to %v", first, got)
	}
	if got := export(`{"a":"${title}","b":1}`); got.template == first.template || got.receivers != first.receivers {
		t.Errorf("another text changed %v to %v", first, got)
	}
}
