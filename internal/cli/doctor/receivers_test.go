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
