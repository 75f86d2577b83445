package cluster

import (
	"context"
	"fmt"
	"net/url"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// noteTimeout is how long a removal may wait for the list of members, which only its note needs.
const noteTimeout = 3 * time.Second

func newRemoveCmd() *cobra.Command {
	var c command.Remote
	return c.BindOperation(&cobra.Command{Use: "remove NODE", Short: "Remove a node that will not come back", SuggestFor: []string{"rm", "delete"}},
		func(cmd *cobra.Command, r *command.Client, args []string) error {
			note := toleranceNote(cmd.Context(), r, args[0]) // beforehand, since the endpoint may be the node that goes
			body, _, err := r.Call(cmd.Context(), command.Request{Method: "DELETE", Path: wire.PathCluster + "/nodes/" + url.PathEscape(args[0])})
			if err != nil {
				return err
			}
			err = c.Printf(cmd.OutOrStdout(), body, "%s is removed.\n", args[0])
			fmt.Fprint(cmd.ErrOrStderr(), note)
			return err
		})
}

// toleranceNote returns a line for the operator if the cluster tolerates no failure without
// the voter id. It returns "" otherwise, or if the members are not known.
func toleranceNote(ctx context.Context, r *command.Client, id string) string {
	ctx, cancel := context.WithTimeout(ctx, noteTimeout)
	defer cancel()
	c, _, err := command.RequestJSON[wire.Cluster](ctx, r, command.Request{Path: wire.PathCluster})
	if err != nil {
		return ""
	}
	var voters, alive uint64
	votes, spare := false, false
	for _, n := range c.Nodes {
		switch {
		case n.Role != "leader" && n.Role != "voter":
			spare = spare || n.Role == "joining" && n.Gossip == "alive"
		case n.ID == id:
			votes = true
		default:
			voters++
			if n.Gossip == "alive" {
				alive++
			}
		}
	}
	need := voters/2 + 1
	if !votes || alive > need || spare && voters == 2 && alive == 2 {
		return ""
	}
	return fmt.Sprintf("Note: with %d of %s alive and %d needed, the cluster tolerates no failure until another voter starts or joins.\n",
		alive, render.Count(voters, "voter"), need)
}
