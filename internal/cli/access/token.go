package access

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/lib/textfile"
)

func newTokenCmd() *cobra.Command {
	return command.Group(&cobra.Command{Use: "token", Short: "Create, list and revoke the tokens that authenticate clients of a secured cluster"},
		newTokenCreateCmd(), newTokenListCmd(), newTokenRevokeCmd(), newTokenRepinCmd())
}

// clusterWide returns the flags of a command that works in no namespace.
func clusterWide() command.Remote {
	return command.Remote{Connection: command.Connection{ClusterWide: true}}
}

func newTokenListCmd() *cobra.Command {
	c := clusterWide()
	return c.BindOperation(&cobra.Command{Use: "list", Short: "List the tokens with their ids, roles, bindings and states; -o wide adds the last use"},
		func(cmd *cobra.Command, r *command.Client, _ []string) error {
			list, body, err := command.RequestJSON[wire.Tokens](cmd.Context(), r, command.Request{Path: wire.PathTokens})
			if err != nil {
				return err
			}
			return c.Print(cmd.OutOrStdout(), body, func(w io.Writer, wide bool) error { return printTokens(w, list, wide) })
		})
}

func printTokens(w io.Writer, list *wire.Tokens, wide bool) error {
	columns := []string{"ID", "NAME", "ROLE", "NAMESPACES", "IDS", "STATE", "EXPIRES"}
	if wide {
		columns = append(columns, "CREATED", "CREATED BY", "REVOKED", "SERVICES", "LAST USED", "SENDS TO")
	}
	t := render.NewTable(w, columns...)
	for _, token := range list.Tokens {
		cells := []string{
			token.ID, token.Name, render.Role(&token), formatBinding(token.Namespaces), formatBinding(token.IDs), token.State,
			cmp.Or(render.Minute(token.ExpiresAt), neverExpires), render.Minute(token.CreatedAt), token.CreatedBy, render.Minute(token.RevokedAt),
			formatServices(&token), formatUse(token.UsedAt, list.UsesComplete), strings.Join(token.SendTo, ","),
		}
		t.AddRow(cells[:len(columns)]...)
	}
	return t.Print()
}

func formatUse(at wire.Time, complete bool) string {
	switch {
	case at == 0:
		return "unknown"
	case !complete:
		return render.Minute(at) + " or later"
	}
	return render.Minute(at)
}

func formatBinding(values []string) string { return cmp.Or(strings.Join(values, ","), "*") }

func formatServices(t *wire.Token) string {
	if t.NoServices {
		return "(none)"
	}
	return formatBinding(t.Services)
}

func newTokenRevokeCmd() *cobra.Command {
	c := clusterWide()
	return c.BindOperation(&cobra.Command{
		Use:        "revoke ID",
		Short:      "Revoke a token permanently, and close its watches and sessions",
		SuggestFor: []string{"rm", "remove", "delete"},
		Long: `Revoke a token permanently, and close its watches and sessions. rollcall token list shows the ids.

The id ` + wire.FirstTokenID + ` is the admin token that is derived from the secret. It can be revoked once another admin token exists.
Revoking the last admin token succeeds with a warning; after that, only a new secret on the nodes provides another.`,
		ValidArgsFunction: command.CompleteFirst(completeTokens),
	}, func(cmd *cobra.Command, r *command.Client, args []string) error {
		id, err := tokenIDOf(args[0])
		if err != nil {
			return err
		}
		body, _, err := r.Call(cmd.Context(), command.Request{Method: http.MethodDelete, Path: wire.PathTokens + "/" + id})
		if err != nil {
			return err
		}
		if revoked, _ := command.DecodeResponse[wire.Token](body); revoked != nil && revoked.Warning != "" {
			fmt.Fprintln(cmd.ErrOrStderr(), "rollcall: warning:", render.Printable(revoked.Warning))
		}
		return c.Printf(cmd.OutOrStdout(), body, "Token %s is revoked.\n", id)
	})
}

// tokenIDOf returns the id of an argument that is an id or a whole token. The error does not
// quote the argument, which may be most of a token.
func tokenIDOf(arg string) (string, error) {
	arg = strings.TrimSpace(arg)
	if credential, err := wire.ParseCredential(arg); err == nil {
		return credential.ID, nil
	}
	if !wire.IsTokenID(arg) {
		return "", exit.Usagef("the argument is not the id of a token: rollcall token list shows the ids")
	}
	return arg, nil
}

func newTokenRepinCmd() *cobra.Command {
	var file secretFile
	cmd := &cobra.Command{
		Use:   "repin",
		Short: "Rewrite the token on standard input so that it trusts the CA of a new secret",
		Long: `Read a token from standard input, and print it with the pin of the first secret in the file. The token keeps its id,
role and expiry. Clients need the new pin before the old secret is removed from the nodes. No node is contacted.`,
		Example: "  rollcall token repin --secret-file cluster.secret < web.token > web.token.new",
		RunE:    func(cmd *cobra.Command, _ []string) error { return repinToken(cmd, &file) },
	}
	file.addFlags(cmd)
	return cmd
}

func repinToken(cmd *cobra.Command, file *secretFile) error {
	keys, err := file.loadKeys()
	if err != nil {
		return err
	}
	if render.IsTerminal(cmd.InOrStdin()) {
		return exit.Usagef("token repin reads the token from a file or a pipe: add < FILE")
	}
	raw, err := io.ReadAll(io.LimitReader(cmd.InOrStdin(), 8*wire.MaxTokenText))
	if err != nil {
		return fmt.Errorf("read standard input: %w", err)
	}
	text, err := textfile.Normalize(raw)
	if err != nil {
		return exit.Usagef("standard input: %w", err)
	}
	credential, err := wire.ParseCredential(strings.TrimSpace(string(text)))
	if err != nil {
		return exit.Usagef("standard input: %w", err)
	}
	if credential.ID == wire.FirstTokenID {
		return exit.Usagef("the first admin token ends with its secret: rollcall secret show admin-token prints the token of the new secret")
	}
	credential.Pin = keys.Pin()
	return render.PrintText(command.Private(cmd, cmd.OutOrStdout()), []byte(credential.Text()+"\n"))
}

func completeTokens(r *command.Client, cmd *cobra.Command, begin string) (ids []string) {
	tokens, err := r.Admin().Tokens(cmd.Context())
	if err != nil {
		return nil
	}
	for _, token := range tokens {
		if token.State == wire.TokenActive && strings.HasPrefix(token.ID, begin) {
			ids = append(ids, token.ID+"\t"+render.Printable(strings.TrimSpace(token.Role+" "+token.Name)))
		}
	}
	return ids
}
