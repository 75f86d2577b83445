package incidents

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"slices"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/lib/words"
)

func isAboutCluster(in wire.Incident) bool { return in.Subject.Kind == wire.SubjectNode }

// dismissible returns the incidents that the token may dismiss, and says how many others there are.
func dismissible(cmd *cobra.Command, r *command.Client, open []wire.Incident) ([]wire.Incident, error) {
	own := slices.DeleteFunc(slices.Clone(open), isAboutCluster)
	if len(own) == len(open) {
		return open, nil
	}

	access, _, err := command.RequestJSON[wire.Access](cmd.Context(), r, command.Request{Path: wire.PathAccess})
	if err != nil {
		return nil, err
	}
	if t := access.Token; t == nil || len(t.Namespaces)+len(t.IDs)+len(t.Services) == 0 {
		return open, nil
	}

	cmd.PrintErrf("rollcall: skipping %s of the cluster itself, which only a token without bindings can dismiss\n", words.Count(len(open)-len(own), "incident"))
	return own, nil
}

// warnOfSpared points out the silences that have the name of a node or a receiver, but do not cover it.
func warnOfSpared(cmd *cobra.Command, r *command.Client, silences ...wire.Silence) {
	if !slices.ContainsFunc(silences, func(s wire.Silence) bool { return s.SparesCluster }) {
		return
	}

	kinds := findClusterSubjects(cmd.Context(), r)
	for _, s := range silences {
		if kind := kinds[s.Name]; s.SparesCluster && kind != "" {
			cmd.PrintErrln(render.Printable(fmt.Sprintf("rollcall: the silence by %s does not cover the %s %s: only a token without bindings can silence that", s.Author, kind, s.Name)))
			delete(kinds, s.Name)
		}
	}
}

// findClusterSubjects returns the kind of each node and failing receiver that the token can find, by name.
func findClusterSubjects(ctx context.Context, r *command.Client) map[string]string {
	kinds := map[string]string{}
	if cluster, err := fetch[wire.Cluster](ctx, r, wire.PathCluster, nil, io.Discard); err == nil { // a reader may not ask
		for _, n := range cluster.Nodes {
			kinds[n.ID] = wire.SubjectNode
		}
	}

	if open, err := fetchIncidents(ctx, r, url.Values{}, 0, io.Discard); err == nil {
		for _, in := range open.Incidents {
			if isAboutCluster(in) && in.Source == wire.SourceReceiver {
				kinds[in.Subject.Name] = wire.SourceReceiver
			} else if isAboutCluster(in) {
				kinds[in.Subject.Name] = wire.SubjectNode
			}
		}
	}
	return kinds
}
