package status

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/url"
	"slices"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// maxDetailed limits the namespaces whose receivers, silences and drains are read, at three requests each.
const maxDetailed = 20

// summary is the result of rollcall status without arguments.
type summary struct {
	verdict
	Verdict *wire.Verdict    `json:"verdict"`
	Trouble []wire.Thing     `json:"trouble"`
	Notices []wire.Thing     `json:"notices"` // not in trouble, but not well; null if they could not be read
	Kinds   []wire.KindCount `json:"kinds"`
	Holds   []wire.Held      `json:"holds"` // null if the token may not read the cluster

	Namespaces []namespaceDetails `json:"namespaces"`
	// Others has the namespaces that the token covers and that Namespaces lacks.
	Others []otherNamespace `json:"other_namespaces"`

	setAside []wire.Thing // the first draining services and machines, and paused jobs
	nodes    []wire.Node  // none if the token may not read the cluster
}

// fullDisks returns the ids of the nodes whose disks are nearly full.
func (s *summary) fullDisks() (ids []string) {
	for _, n := range s.nodes {
		if n.DiskFull {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// spared returns "node" or "receiver" if a silence has the name of one but does not cover it, else "".
func (s *summary) spared(n *namespaceDetails, silence *wire.Silence) string {
	if !silence.SparesCluster {
		return ""
	}

	for _, t := range s.Trouble {
		if t.Name == silence.Name && (t.Kind == thing.Node || t.Kind == thing.Receiver) {
			return t.Kind
		}
	}
	switch {
	case slices.ContainsFunc(s.nodes, func(node wire.Node) bool { return node.ID == silence.Name }):
		return thing.Node
	case slices.ContainsFunc(n.Receivers, func(r wire.Receiver) bool { return r.Name == silence.Name }):
		return thing.Receiver
	}
	return ""
}

// namespaceDetails has what keeps the alerts and the traffic of a namespace from arriving. A list is null if it
// could not be read.
type namespaceDetails struct {
	NS        string          `json:"ns"`
	Receivers []wire.Receiver `json:"receivers"`
	Silences  []wire.Silence  `json:"silences"`
	Drains    []wire.Drain    `json:"drains"`
}

type otherNamespace struct {
	NS      string `json:"ns"`
	Things  int    `json:"things"`
	Trouble int    `json:"trouble"` // without the silenced
}

func (c *statusCommand) summarize(cmd *cobra.Command, r *command.Client) error {
	s, err := c.fetchSummary(cmd.Context(), r)
	if err != nil {
		return err
	}

	if c.width = screenWidth; render.IsTerminal(cmd.OutOrStdout()) {
		columns, rows := render.ScreenSize(cmd.OutOrStdout())
		c.width = max(minWidth, columns) // lines that wrap would push the headline off the screen
		c.narrow = columns > 0 && columns < minWidth
		c.height = max(minHeight, rows-1)
	}

	err = c.Print(cmd.OutOrStdout(), s, func(w io.Writer, _ bool) error { return render.PrintText(w, joinLines(c.screen(s))) })
	return cmp.Or(err, s.exitError())
}

func (c *statusCommand) fetchSummary(ctx context.Context, r *command.Client) (*summary, error) {
	query := c.scope("")
	query.Set("trouble", "true")
	first, cluster, err := c.firstPage(ctx, r, query)
	if err != nil {
		return nil, err
	}
	if first.Verdict == nil {
		return nil, errors.New("the node's response has no verdict")
	}

	s := &summary{Verdict: first.Verdict, Kinds: first.Kinds, Namespaces: []namespaceDetails{}, Others: []otherNamespace{}}
	if s.Trouble, err = allThings(ctx, r, query, first); err != nil {
		return nil, err
	}
	s.verdict = newVerdict(cluster, cluster.Voters.Missing > 0 || s.isClusterCritical() || slices.ContainsFunc(s.Trouble, needsAttention))
	s.Notices = c.fetchNotices(ctx, r, s)

	if view := readCluster(ctx, r); view != nil {
		s.nodes = view.Nodes
		s.Holds = slices.DeleteFunc(append([]wire.Held{}, view.Protection.Holds...), func(h wire.Held) bool { return !c.everywhere && h.NS != c.Namespace() })
	}
	c.addSetAside(ctx, r, s)
	c.addNamespaces(ctx, r, s)
	return s, ctx.Err()
}

// readCluster returns nil if the cluster cannot be read. It does not ask with a token that may not, since
// the refusal would be audited.
func readCluster(ctx context.Context, r *command.Client) *wire.Cluster {
	if access, err := r.Admin().Access(ctx); err == nil && access.Token != nil && !slices.Contains(access.Permissions, "cluster:read") {
		return nil
	}

	view, err := get[wire.Cluster](ctx, r, wire.PathCluster, nil)
	if err != nil {
		return nil
	}
	return view
}

// addSetAside adds the things that are not in trouble, but take no traffic or raise no alerts.
func (c *statusCommand) addSetAside(ctx context.Context, r *command.Client, s *summary) {
	for _, k := range s.Kinds {
		for _, count := range k.States {
			if count.State == thing.Paused || count.State == thing.Draining && (k.Kind == thing.Service || k.Kind == thing.Machine) {
				query := c.scope(k.Kind)
				query.Set("state", count.State)
				s.setAside = append(s.setAside, tryGet[wire.Things](ctx, r, wire.PathThings, query).Things...)
			}
		}
	}
}

func (c *statusCommand) addNamespaces(ctx context.Context, r *command.Client, s *summary) {
	var detailed []string
	query := url.Values{"ns": {c.Namespace()}, "things": {"true"}, "limit": {maxPage}}
	for _, n := range tryGet[wire.Namespaces](ctx, r, wire.PathNamespaces, query).Namespaces {
		if c.everywhere && len(detailed) < maxDetailed {
			detailed = append(detailed, n.NS)
		} else if n.Kinds != nil && (c.everywhere || n.NS != c.Namespace()) {
			all := sum(*n.Kinds)
			s.Others = append(s.Others, otherNamespace{NS: n.NS, Things: all.Total, Trouble: all.Trouble - all.Silenced})
		}
	}
	if len(detailed) == 0 {
		detailed = []string{c.Namespace()}
	}

	for _, ns := range detailed {
		told := tryGet[wire.Receivers](ctx, r, wire.PathReceivers, inNamespace(ns))
		if told.Unknown {
			told.Receivers = nil
		}

		s.Namespaces = append(s.Namespaces, namespaceDetails{
			NS:        ns,
			Receivers: told.Receivers,
			Silences:  tryGet[wire.Silences](ctx, r, wire.PathSilences, inNamespace(ns)).Silences,
			Drains:    tryGet[wire.Drains](ctx, r, wire.PathDrains, inNamespace(ns)).Drains,
		})
	}
}

// sum adds up the counts of all kinds.
func sum(kinds []wire.KindCount) (all wire.KindCount) {
	for _, k := range kinds {
		all.Total, all.Trouble, all.Silenced = all.Total+k.Total, all.Trouble+k.Trouble, all.Silenced+k.Silenced
	}
	return all
}

// isClusterCritical reports whether the verdict is critical although no namespace has the cause.
func (s *summary) isClusterCritical() bool {
	return s.Verdict.Level == wire.SeverityCritical && s.Verdict.NS == ""
}
