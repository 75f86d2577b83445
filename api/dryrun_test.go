package api_test

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

func TestDryRunWritesNothingAndPredictsTheJobs(t *testing.T) {
	testIncidents(t, func(t *testing.T, g *guardedServer) {
		g.do("POST", wire.PathExpectations, `{"expectations":[
			{"subject":{"kind":"job","name":"job"},"schedule":"@hourly","service":"db"},
			{"subject":{"kind":"job","name":"gone"},"schedule":"@weekly"},
			{"subject":{"kind":"job","name":"changed"},"schedule":"@daily","tz":"Asia/Tokyo"},
			{"subject":{"kind":"job","name":"replaced"}}]}`).is(200)
		g.ping("ttl=5h").is(201)
		g.do("POST", "/v1/leases/gone/ping", "").is(201)
		stored := g.do("GET", wire.PathExpectations, "").is(200).body

		const request = `{"prune":true,"expectations":[
			{"subject":{"kind":"job","name":"changed"},"schedule":"@daily"},
			{"subject":{"kind":"instance","name":"replaced"}},
			{"subject":{"kind":"job","name":"new"},"ttl_ms":60000}]`
		dry := into[wire.Declared](g.do("POST", wire.PathExpectations, request+`,"dry_run":true}`).is(200))

		if got := g.do("GET", wire.PathExpectations, "").is(200).body; !bytes.Equal(got, stored) {
			t.Errorf("got the expectations %s, want %s", got, stored)
		}
		if got := len(g.auditLines("action", "expect")) + len(g.auditLines("action", "expect_delete")); got != 1 {
			t.Errorf("got %d audit records, want only that of the first declaration", got)
		}
		if !dry.DryRun || len(dry.Changes) != 5 {
			t.Fatalf("got %+v, want a dry run with 5 changes", dry)
		}

		done := into[wire.Declared](g.do("POST", wire.PathExpectations, request+"}").is(200))
		if done.DryRun || !reflect.DeepEqual(done.Changes, dry.Changes) {
			t.Errorf("got %+v, want the changes of the dry run, %+v", done, dry)
		}

		for _, c := range dry.Changes {
			if c.JobAfter == nil {
				g.do("GET", wire.PathJobs+"/"+c.Subject.Name, "").refuses(wire.CodeNotFound)
				continue
			}

			got := g.job(c.Subject.Name)
			got.Runs = nil
			if !reflect.DeepEqual(got, *c.JobAfter) {
				t.Errorf("got the job %+v, want %+v", got, *c.JobAfter)
			}
		}
	})
}
