package access

import (
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/internal/sdk/credentials"
)

func newPingKeyCmd() *cobra.Command {
	return command.Group(&cobra.Command{Use: "ping-key", Short: "Create, list and revoke the keys with which jobs ping by URL"},
		newPingKeyCreateCmd(), newPingKeyListCmd(), newPingKeyRevokeCmd())
}

func newPingKeyCreateCmd() *cobra.Command {
	var c command.Remote
	var key wire.NewPingKey
	cmd := c.Bind(&cobra.Command{
		Use:     "create JOB...",
		Short:   "Create a key that can only ping these jobs, and print it",
		Long:    "Create a key for URLs of the form /ping/KEY/JOB. JOB is an id, or a prefix that ends in *. The key is shown only once.",
		Example: "  KEY=$(rollcall ping-key create backup 'nas-*' --name nas)",
		Args:    command.RequireArgs(1, math.MaxInt, "JOB..."),
	}, func(cmd *cobra.Command, r *command.Client, jobs []string) error {
		resolved, err := credentials.Of(c.ClientConfig()) // for the scheme and port of the URL
		if err != nil {
			return err
		}
		key.Jobs = jobs
		created, body, err := command.RequestJSON[wire.PingKey](cmd.Context(), r, command.Request{Method: http.MethodPost, Path: wire.PathPingKeys, Body: key})
		if err != nil {
			return explainKeyPermission(err)
		}
		prefix, isPrefix := strings.CutSuffix(jobs[0], "*")
		job := url.PathEscape(prefix)
		if isPrefix {
			job += "NAME?create=1"
		}
		// The URL leaves the key out, because standard error often goes to a log.
		fmt.Fprintf(cmd.ErrOrStderr(), "Key %s is shown only once. Use it as KEY in %s%s/KEY/%s\n", created.ID, resolved.Endpoints()[0], wire.PathPing, job)
		return c.Printf(command.Private(cmd, cmd.OutOrStdout()), body, "%s\n", created.Key)
	})
	cmd.Flags().StringVar(&key.Name, "name", "", "description of the key, shown by ping-key list")
	cmd.Flags().StringVar(&key.Service, "service", "", "service for the key's jobs, unless they have one")
	cmd.Flags().StringArrayVar(&key.Tags, "tag", nil, "tag for the key's jobs, unless they have tags; may be repeated")
	cmd.Flags().BoolVar(&key.KeepOutput, "keep-output", false, "store the end of each ping's body as the output of its run, and quote it in alerts")
	return cmd
}

func newPingKeyListCmd() *cobra.Command {
	var c command.Remote
	return c.Bind(&cobra.Command{Use: "list", Short: "List the ping keys of a namespace"}, func(cmd *cobra.Command, r *command.Client, _ []string) error {
		list, body, err := command.RequestJSON[wire.PingKeys](cmd.Context(), r, command.Request{Path: wire.PathPingKeys})
		if err != nil {
			return explainKeyPermission(err)
		}
		defer c.HintAtScope(cmd, r, len(list.Keys), thing.Job)
		return c.Print(cmd.OutOrStdout(), body, func(w io.Writer, _ bool) error {
			t := render.NewTable(w, "ID", "NAME", "JOBS", "KEEPS OUTPUT", "CREATED", "REVOKED")
			for _, k := range list.Keys {
				t.AddRow(k.ID, k.Name, strings.Join(k.Jobs, ","), strconv.FormatBool(k.KeepOutput), render.Minute(k.CreatedAt), render.Minute(k.RevokedAt))
			}
			return t.Print()
		})
	})
}

func newPingKeyRevokeCmd() *cobra.Command {
	var c command.Remote
	return c.Bind(&cobra.Command{Use: "revoke ID", Short: "Revoke a ping key permanently", SuggestFor: []string{"rm", "remove", "delete"}, ValidArgsFunction: cobra.NoFileCompletions},
		func(cmd *cobra.Command, r *command.Client, args []string) error {
			if !wire.IsTokenID(args[0]) { // a whole key must not get into a path that is logged
				return exit.Usagef("the argument is not the id of a ping key: rollcall ping-key list shows the ids")
			}
			_, body, err := command.RequestJSON[wire.PingKey](cmd.Context(), r, command.Request{Method: http.MethodDelete, Path: wire.PathPingKeys + "/" + args[0]})
			if err != nil {
				return explainKeyPermission(err)
			}
			return c.Printf(cmd.OutOrStdout(), body, "Key %s is revoked.\n", args[0])
		})
}

// explainKeyPermission adds why a refusal about ping keys names ticket keys.
func explainKeyPermission(err error) error {
	p, ok := errors.AsType[*wire.Problem](err)
	if !ok {
		return err
	}

	switch p.Subcode {
	case wire.SubcodeMissingPermission, wire.SubcodeBoundToIDs, wire.SubcodeBoundToServices:
		return fmt.Errorf("%w (ticket-key:admin also covers ping keys)", err)
	default:
		return err
	}
}
