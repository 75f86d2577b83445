package command

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// MaxSuggestions is how many alternatives DidYouMean names.
const MaxSuggestions = 5

// DidYouMean returns a question that names the first alternatives, or "" if there are none.
func DidYouMean(found []string) string {
	if len(found) == 0 {
		return ""
	}
	return "Did you mean " + strings.Join(found[:min(len(found), MaxSuggestions)], ", or ") + "?"
}

// Namesakes describes the things with a name in all namespaces that the token covers, and reports whether one is
// in ns. Without kinds, all kinds count. It returns none if the request fails.
func (r *Client) Namesakes(ctx context.Context, ns, name string, kinds ...string) (found []string, inNS bool) {
	query := url.Values{"ns": {ns}, "name": {name}, "everywhere": {"true"}}
	SetUnlessEmpty(query, "kind", strings.Join(kinds, ","))
	list, _, err := RequestJSON[wire.Things](ctx, r, Request{Path: wire.PathThings, Query: query})
	if err != nil {
		return nil, false
	}

	for _, t := range list.Things {
		if t.NS == ns {
			found, inNS = append(found, t.Kind+" "+t.Name), true
		} else {
			found = append(found, fmt.Sprintf("%s %s with --ns %s", t.Kind, t.Name, t.NS))
		}
	}
	return found, inNS
}

// SuggestNamespace is for a lookup that has found nothing. It returns a question if only other namespaces have
// things with one of these names. The question is a hint, also after an error.
func (c *Remote) SuggestNamespace(cmd *cobra.Command, r *Client, names []string, kinds ...string) string {
	if c.ClusterWide || c.ChosenNamespace() != "" || !ShowsHints(cmd) {
		return ""
	}

	ctx, cancel := context.WithTimeout(cmd.Context(), hintTimeout)
	defer cancel()

	var elsewhere []string
	for _, name := range names[:min(len(names), maxHintNames)] {
		if name = strings.TrimPrefix(name, catalog.MachineID("")); name == "" {
			continue
		}
		if found, inNS := r.Namesakes(ctx, c.NS, name, kinds...); !inNS {
			elsewhere = append(elsewhere, found...)
		}
	}
	return render.Printable(DidYouMean(slices.Compact(elsewhere)))
}

// HintAtNamesakes prints the question of SuggestNamespace, for a command that succeeds although it has found nothing.
func (c *Remote) HintAtNamesakes(cmd *cobra.Command, r *Client, name string, kinds ...string) {
	if question := c.SuggestNamespace(cmd, r, []string{name}, kinds...); question != "" {
		cmd.PrintErrln(question)
	}
}

// withNamesakes adds the question of SuggestNamespace to the error of a command that has not found its arguments,
// unless the error names the flag already.
func (c *Remote) withNamesakes(cmd *cobra.Command, r *Client, args []string, err error) error {
	if exit.Code(err) != exit.NotAlive || strings.Contains(err.Error(), "--ns") {
		return err
	}
	if question := c.SuggestNamespace(cmd, r, args); question != "" {
		return &suggestion{err, question}
	}
	return err
}

// suggestion is an error after which ReportError prints a question.
type suggestion struct {
	error
	question string
}

func (s *suggestion) Unwrap() error { return s.error }
