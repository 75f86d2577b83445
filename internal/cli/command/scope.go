package command

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
)

// maxHintNamespaces is how many namespaces a hint examines. Nodes list those in trouble first.
const maxHintNamespaces = 100

// HintAtScope says that a list of so many rows covers only one namespace: if the token has chosen it, or if other
// namespaces have things of these kinds, or of any kind without kinds. Nodes name only the namespaces that the token
// covers.
func (c *Remote) HintAtScope(cmd *cobra.Command, r *Client, rows int, kinds ...string) {
	if c.choice.current() != "" {
		c.HintAtChoice(cmd)
		return
	}

	Hint(cmd, func(ctx context.Context) []string {
		switch others := r.otherNamespaces(ctx, c.NS, kinds); {
		case len(others) > 0:
			return []string{fmt.Sprintf("this covers only namespace %s; --ns selects another: %s", c.NS, JoinSome(others))}
		case rows == 0: // the token may hide the namespace that has the rows
			return describeBinding(c.tokenNamespaces(ctx))
		}
		return nil
	})
}

// HintAtChoice names the namespace if the token has chosen it.
func (c *Remote) HintAtChoice(cmd *cobra.Command) {
	if ns := c.choice.current(); ns != "" {
		Hint(cmd, func(context.Context) []string { return describeBinding([]string{ns}) })
	}
}

// HintAtBinding says that a list of all namespaces has only those of the token.
func (c *Remote) HintAtBinding(cmd *cobra.Command) {
	Hint(cmd, func(ctx context.Context) []string { return describeBinding(c.tokenNamespaces(ctx)) })
}

func describeBinding(namespaces []string) []string {
	switch len(namespaces) {
	case 0:
		return nil
	case 1:
		return []string{"the token covers only namespace " + namespaces[0]}
	}
	return []string{"the token covers only the namespaces " + JoinSome(namespaces)}
}

// otherNamespaces describes the namespaces besides ns that have things of these kinds.
func (r *Client) otherNamespaces(ctx context.Context, ns string, kinds []string) (others []string) {
	query := url.Values{"things": {"true"}, "limit": {strconv.Itoa(maxHintNamespaces)}}
	list, _, err := RequestJSON[wire.Namespaces](ctx, r, Request{Path: wire.PathNamespaces, Query: query})
	if err != nil {
		return nil
	}

	for _, n := range list.Namespaces {
		switch used, trouble := countThings(n, kinds); {
		case n.NS == ns:
		case trouble > 0:
			others = append(others, fmt.Sprintf("%s (%d in trouble)", n.NS, trouble))
		case used:
			others = append(others, n.NS)
		}
	}
	return others
}

// countThings reports whether a namespace has things of these kinds, and how many of them need attention.
func countThings(n wire.NamespaceHealth, kinds []string) (used bool, trouble int) {
	if n.Kinds == nil {
		return false, 0
	}

	for _, k := range *n.Kinds {
		if len(kinds) == 0 || slices.Contains(kinds, k.Kind) {
			used, trouble = used || k.Total > 0, trouble+k.Trouble-k.Silenced
		}
	}
	return used, trouble
}
