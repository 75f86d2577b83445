package ledger

import (
	"encoding/json"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/tables"
)

// The limits of the records of stuck programs.
const (
	maxStartups      = 10_000
	maxStartupsPerNS = 1_000
)

// Startup is the record of a program that has never passed its check. Without Stuck, it says why the warning has ended.
type Startup struct {
	wire.Startup
	NS      string `json:"ns"`
	ID      string `json:"id"`
	Drained bool   `json:"drained,omitempty"` // it is still stuck, but its id has a kept drain
	Expires int64  `json:"expires"`           // in cluster time, so that it outlasts an outage of the cluster
}

// StartupOf returns the record of an id, or the zero value.
func StartupOf(r *registry.Replica, ns, id string) (s Startup) {
	_ = json.Unmarshal([]byte(r.Tables().Get(tables.Key{Table: tables.Startups, NS: ns, Name: id})), &s) // fails if there is none
	return s
}

// ReportStartup returns the command that stores a report at the cluster time now, and whether the program counts as stuck.
func ReportStartup(r *registry.Replica, ns, id string, report wire.Startup, now int64) (_ *registry.WriteIncidents, stuck bool) {
	s := Startup{NS: ns, ID: id, Expires: now + wire.StartupTTL.Milliseconds()}
	switch {
	case report.Stuck && !r.Tables().KeepsDrain(ns, id): // a drained instance may fail its check
		s.Startup = report
		s.Tags = incident.NewMember(id, "", "", report.Tags).Tags // an incident keeps no more
	case StartupOf(r, ns, id).ID == "": // no warning to end
		return &registry.WriteIncidents{Records: []record{newRecord(tables.Startups, ns, id, nil)}}, false
	default:
		s.Passed, s.Drained = report.Passed, report.Stuck
	}
	return &registry.WriteIncidents{Records: []record{newRecord(tables.Startups, ns, id, s)}, Limit: maxStartups, LimitPerNS: maxStartupsPerNS}, s.Stuck
}
