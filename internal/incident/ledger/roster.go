package ledger

import (
	"encoding/json"
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/registry"
)

// rosterName is the key of the roster among the states of the receivers. No receiver can have that name.
const rosterName = "*"

// Roster describes the receivers in the leader's settings, which may differ from those of other nodes.
type Roster struct {
	Receivers []RosterEntry `json:"receivers"` // by name
}

// RosterEntry is a receiver of alerts. It has no secret.
type RosterEntry struct {
	wire.Receiver
	Namespaces []string `json:"namespaces,omitempty"` // none means all
}

// SetRoster returns the command that records the leader's receivers, or nil if the snapshot has them already.
func (s *Snapshot) SetRoster(r Roster) *registry.WriteIncidents {
	data, _ := json.Marshal(r) // never fails
	if string(data) == string(s.roster) {
		return nil
	}
	return setReceiver(rosterName, s.roster, data)
}

// ReceiversOf says who gets the alerts of a namespace.
func (s *Snapshot) ReceiversOf(ns string) wire.Receivers {
	var roster Roster
	result := wire.Receivers{Receivers: []wire.Receiver{}, Unknown: json.Unmarshal(s.roster, &roster) != nil}

	for _, r := range roster.Receivers {
		if len(r.Namespaces) > 0 && !slices.Contains(r.Namespaces, ns) {
			continue
		}

		r.Failing = slices.ContainsFunc(s.Open, func(in *incident.Incident) bool {
			return in.Finding.Source == wire.SourceReceiver && in.Subject.Name == r.Name && in.Healthy == 0
		})
		result.Receivers = append(result.Receivers, r.Receiver)
	}
	return result
}

// IsClusterSubject reports whether a name is a receiver's, or that of a node with an open incident.
func (s *Snapshot) IsClusterSubject(name string) bool {
	var roster Roster
	_ = json.Unmarshal(s.roster, &roster) // there is none until a leader has published it

	return s.Receivers[name] != nil ||
		slices.ContainsFunc(roster.Receivers, func(r RosterEntry) bool { return r.Name == name }) ||
		slices.ContainsFunc(s.Records, func(in *incident.Incident) bool { return in.IsAboutCluster() && in.Subject.Name == name })
}
