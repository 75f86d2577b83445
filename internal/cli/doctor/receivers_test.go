package doctor

import (
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

func TestDoctorComparesTheReceiversOfVoters(t *testing.T) {
	c := &wire.Cluster{Nodes: []wire.Node{{ID: "n1", Role: "leader"}, {ID: "n2", Role: "follower"}, {ID: "e1", Role: "edge"}}}
	e := &examination{nodes: map[string]*endpointReport{"n1": {receivers: new(7.0)}, "n2": {receivers: new(7.0)}, "e1": {receivers: new(0.0)}}}
	if found := e.checkReceivers(c); found != nil {
		t.Error(found)
	}
	e.nodes["n2"].receivers = new(0.0)
	if found := e.checkReceivers(c); len(found) != 1 || !strings.HasSuffix(found[0].Found, "none on n2; one set on n1") {
		t.Error(found)
	}
}

func TestDoctorComparesTheTemplatesOfVoters(t *testing.T) {
	c := &wire.Cluster{Nodes: []wire.Node{{ID: "n1", Role: "leader"}, {ID: "n2", Role: "follower"}, {ID: "n3", Role: "follower"}, {ID: "e1", Role: "edge"}}}
	report := func(hash string) *endpointReport {
		m, err := parseMetrics([]byte("# TYPE " + metricTemplateHash + " gauge\n" + metricTemplateHash + `{receiver="ops"} ` + hash + "\n"))
		if err != nil {
			t.Fatal(err)
		}
		return &endpointReport{templates: readTemplateHashes(m)}
	}

	e := &examination{nodes: map[string]*endpointReport{"n1": report("7"), "n2": report("7"), "n3": {}, "e1": report("8")}}
	if found := e.checkTemplates(c); found != nil {
		t.Error(found)
	}

	e.nodes["n2"] = report("0")
	if found := e.checkTemplates(c); len(found) != 1 || !strings.Contains(found[0].Found, "receiver ops") || !strings.HasSuffix(found[0].Found, "one on n1; one on n2") {
		t.Error(found)
	}
}
