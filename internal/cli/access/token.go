package access

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/flagparse"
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

// tokenCreateCommand is rollcall token create.
type tokenCreateCommand struct {
	command.Remote
	token   wire.NewToken
	expires string
}

func newTokenCreateCmd() *cobra.Command {
	c := tokenCreateCommand{Remote: clusterWide()}
	cmd := c.Bind(&cobra.Command{
		Use:   "create",
		Short: "Create a token and print it; it cannot be shown again",
		Long: `Create a token and print it. The cluster keeps only its hash, so it cannot be shown again. The roles:

  reader    lists and watches the live leases
  service   reader; holds the leases and reads the mail of its ids, and sends messages
  gateway   service; kicks and bans people
  operator  reader; evicts, drains, releases held leases and reads the cluster's status
  admin     everything; tokens, backups and nodes only without --ns, --id and --service

With --backup, a reader's token may also take backups, and so read all mail. It cannot restore.`,
		Example: "  rollcall token create --role service --id 'web-*' --service web --expires 90d\n  rollcall token create --role reader --ns shop --name dashboard\n" +
			"  rollcall token create --backup --name nightly",
	}, c.createToken)
	f := cmd.Flags()
	f.StringVar(&c.token.Role, "role", "", "role of the token: "+strings.Join(wire.Roles(), ", "))
	f.BoolVar(&c.token.Backup, "backup", false, "let the token take backups, but not restore them; implies --role reader")
	f.StringVar(&c.token.Name, "name", "", "description of the token, shown by token list")
	f.StringSliceVar(&c.token.IDs, "id", nil, "id that the token may write and whose mail it may read, or a prefix that ends in *; may be repeated (default: all)")
	f.StringSliceVar(&c.token.Services, "service", nil, "service whose leases the token may write, or a prefix that ends in *; may be repeated (default: all)")
	f.StringSliceVar(&c.token.Namespaces, "ns", nil, "namespace that the token is bound to; may be repeated (default: all, regardless of ROLLCALL_NS)")
	f.StringVar(&c.expires, "expires", neverExpires, "time after which the token expires, such as 90d or 12h")
	return cmd
}

func (c *tokenCreateCommand) createToken(cmd *cobra.Command, r *command.Client, _ []string) error {
	if c.token.Backup && !cmd.Flags().Changed("role") {
		c.token.Role = wire.RoleReader
	}
	if !slices.Contains(wire.Roles(), c.token.Role) {
		return exit.Usagef("--role %q: want one of %s", c.token.Role, strings.Join(wire.Roles(), ", "))
	}
	// A shell variable that is not set must not make a token for everything.
	for flag, values := range map[string][]string{"id": c.token.IDs, "ns": c.token.Namespaces, "service": c.token.Services} {
		if cmd.Flags().Changed(flag) && (len(values) == 0 || slices.Contains(values, "")) {
			return exit.Usagef("--%s is empty: give it a value, or leave it out for a token that is not bound", flag)
		}
	}
	lifetime, err := parseLifetime(c.expires)
	if err != nil {
		return err
	}
	c.token.ExpiresInMS = command.CeilMilliseconds(lifetime)
	created, err := r.CreateToken(cmd.Context(), c.token)
	if err != nil {
		return err
	}
	return c.Printf(cmd.OutOrStdout(), created, "%s\n", render.Printable(created.Token))
}

const neverExpires = "never"

// parseLifetime parses a positive duration. It returns 0 for neverExpires only.
func parseLifetime(text string) (time.Duration, error) {
	if text == neverExpires {
		return 0, nil
	}
	lifetime, err := flagparse.Duration(text)
	if err != nil || lifetime <= 0 {
		return 0, exit.Usagef("--expires %q: want a time such as 90d, 12h or 30m, or never", text)
	}
	return lifetime, nil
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
		columns = append(columns, "CREATED", "CREATED BY", "REVOKED", "SERVICES", "LAST USED")
	}
	t := render.NewTable(w, columns...)
	for _, token := range list.Tokens {
		cells := []string{
			token.ID, token.Name, render.Role(&token), formatBinding(token.Namespaces), formatBinding(token.IDs), token.State,
			cmp.Or(render.Minute(token.ExpiresAt), neverExpires), render.Minute(token.CreatedAt), token.CreatedBy, render.Minute(token.RevokedAt),
			formatBinding(token.Services), formatUse(token.UsedAt, list.UsesComplete),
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
	return render.PrintText(cmd.OutOrStdout(), []byte(credential.Text()+"\n"))
}

func completeTokens(r *command.Client, cmd *cobra.Command, begin string) (ids []string) {
	tokens, err := r.Tokens(cmd.Context())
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
