package agent

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
)

func newForceLeaveCmd() *cobra.Command {
	var c command.Remote
	return c.Bind(&cobra.Command{
		Use:   "force-leave MACHINE",
		Short: "Remove a dead agent's machine from the Consul catalog; a live agent registers again",
	}, func(cmd *cobra.Command, r *command.Client, args []string) error {
		relay := wire.Relay{Method: http.MethodPut, Path: "/v1/agent/force-leave/" + url.PathEscape(args[0])}
		res, body, err := command.RequestJSON[wire.RelayResult](cmd.Context(), r, command.Request{Method: http.MethodPost, Path: wire.PathCatalogRelay, Body: relay})
		switch {
		case err != nil:
			return err
		case res.Status == http.StatusNotFound:
			return exit.WithCode(exit.NotAlive, fmt.Errorf("the catalog has no machine %q: give the --node of its agent", args[0]))
		case res.Status != http.StatusOK:
			return errors.New(res.Body)
		}
		return c.Printf(cmd.OutOrStdout(), body, "%s has left the catalog. To end its incidents and its expectation, too, use `rollcall retire %[1]s%s`.\n", args[0], command.NSFlag(c.Namespace()))
	})
}
