package access

import (
	"context"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/flagparse"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// tokenCreateCommand is rollcall token create.
type tokenCreateCommand struct {
	command.Remote
	token   wire.NewToken
	expires string
}

func newTokenCreateCmd() *cobra.Command {
	c := tokenCreateCommand{Remote: clusterWide()}
	c.NS = os.Getenv(transport.EnvNamespace) // the flag --ns names the bindings instead
	cmd := c.Bind(&cobra.Command{
		Use:   "create",
		Short: "Create a token and print it; it cannot be shown again",
		Long: `Create a token and print it. The cluster keeps only its hash, so it cannot be shown again. The roles:

  reader    lists and watches the live leases
  service   reader; holds the leases and reads the mail of its ids, and sends messages
  device    holds the lease and reads the mail of its id; lists nothing, and sends only to --send-to
  gateway   service; kicks and bans people
  operator  reader; evicts, drains, releases held leases and reads the cluster's status
  admin     everything; tokens, backups and nodes only without --ns, --id and --service

A token has only what it names. Without --ns, it is bound to the current namespace (ROLLCALL_NS, or default), unless it is
for an operator, an admin or backups. A service or device token enters only the services of --service; locks and jobs
without a service need none. '*' stands for all.

With --backup, a reader's token may also take backups, and so read all mail. It cannot restore.`,
		Example: "  rollcall token create --role service --id 'web-*' --service web --expires 90d\n  rollcall token create --role reader --ns shop --name dashboard\n" +
			"  rollcall token create --role device --id valve-7 --service valves --send-to backend\n" +
			"  rollcall token create --backup --name nightly",
	}, c.createToken)
	f := cmd.Flags()
	f.StringVar(&c.token.Role, "role", "", "role of the token: "+strings.Join(wire.Roles(), ", "))
	f.BoolVar(&c.token.Backup, "backup", false, "let the token take backups, but not restore them; implies --role reader")
	f.StringVar(&c.token.Name, "name", "", "description of the token, shown by token list")
	f.StringSliceVar(&c.token.IDs, "id", nil, "id that the token may write and whose mail it may read, or a prefix that ends in *; may be repeated (default: all)")
	f.StringSliceVar(&c.token.Services, "service", nil, "service whose leases the token may write, or a prefix that ends in *; may be repeated (default: none for a service or a device, else all)")
	f.StringSliceVar(&c.token.SendTo, "send-to", nil, "id or owner to which a device may send, or a prefix that ends in *; may be repeated (default: none)")
	f.StringSliceVar(&c.token.Namespaces, "ns", nil, "namespace that the token is bound to, or '*' for all; may be repeated (default: the current one; all for an operator or an admin)")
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
	for flag, values := range map[string][]string{"id": c.token.IDs, "ns": c.token.Namespaces, "service": c.token.Services, "send-to": c.token.SendTo} {
		if cmd.Flags().Changed(flag) && (len(values) == 0 || slices.Contains(values, "")) {
			return exit.Usagef("--%s is empty: give it a value, or leave it out", flag)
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

	command.Hint(cmd, func(context.Context) []string { return c.describeDefaults(created) })
	return c.Printf(command.Private(cmd, cmd.OutOrStdout()), created, "%s\n", render.Printable(created.Token))
}

// describeDefaults names the bindings that the token has got without a flag.
func (c *tokenCreateCommand) describeDefaults(created wire.CreatedToken) (lines []string) {
	if len(c.token.Namespaces) == 0 && created.NS != "" {
		lines = append(lines, "The token is bound to the namespace "+created.NS+". For another, or for all, use --ns NAME or --ns '*'.")
	}
	if created.NoServices {
		lines = append(lines, "The token enters no service. For one, or for all, use --service NAME or --service '*'.")
	}
	return lines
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
