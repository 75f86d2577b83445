package incident

import "github.com/rollcall/rollcall/api/wire"

// The incidents of the cluster's own nodes and receivers share the namespace default with a team's. The kind of
// their subject tells them apart, since no lease, job or expectation can have it.

// matchCluster is the kind of the key under which a silence is found as one of a node or a receiver.
const matchCluster = "node or receiver"

// IsAboutCluster reports whether the subject is a node or a receiver of the cluster itself.
func (in *Incident) IsAboutCluster() bool { return in.Subject.Kind == wire.SubjectNode }

// ReachesCluster reports whether a silence would cover a node or a receiver that had its name.
func ReachesCluster(s wire.Silence) bool {
	return s.NS == wire.DefaultNS && s.Match == wire.MatchAny && !s.SparesCluster
}

// Redacted returns the incident without the error of a receiver, which can have hosts and mail addresses.
func (in *Incident) Redacted() *Incident {
	if in.Finding.Source != wire.SourceReceiver {
		return in
	}

	redacted := *in
	redacted.Finding.Text = "is failing: only a token without bindings may read why"
	if in.Finding.Partial {
		redacted.Finding.Text = "misses recipients: only a token without bindings may read which"
	}
	return &redacted
}
