package access

import (
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/lib/textfile"
)

func newTicketKeyCmd() *cobra.Command {
	return command.Group(&cobra.Command{Use: "ticket-key", Short: "Add, list and revoke the public keys that verify the tickets of an application's users"},
		newTicketKeyAddCmd(), newTicketKeyListCmd(), newTicketKeyRevokeCmd())
}

func newTicketKeyAddCmd() *cobra.Command {
	var c command.Remote
	var key wire.NewTicketKey
	cmd := c.BindOperation(&cobra.Command{
		Use:   "add FILE",
		Short: "Register a public key for a namespace",
		Long: `Register the public key in FILE, or on standard input if FILE is -. The key is in PEM, and is an Ed25519 key (EdDSA) or a
P-256 key (ES256). Anybody with its private key can sign a ticket for any owner of the namespace. Adding a key again changes nothing.

A node of rollcall server takes a new key only if it has a secret or --insecure.`,
		Example: "  openssl genpkey -algorithm ed25519 -out ticket.pem\n  openssl pkey -in ticket.pem -pubout | rollcall ticket-key add - --ns chat",
	}, func(cmd *cobra.Command, r *command.Client, args []string) (err error) {
		if key.PublicKey, err = readPublicKey(cmd.InOrStdin(), args[0]); err != nil {
			return err
		}
		added, err := r.AddTicketKey(cmd.Context(), key)
		if err != nil {
			return err
		}
		return c.Printf(cmd.OutOrStdout(), added, "Key %s verifies tickets with the algorithm %s and the claim aud %q.\n",
			render.Printable(added.ID), render.Printable(added.Algorithm), wire.TicketAudience+added.NS)
	})
	cmd.Flags().StringVar(&key.Name, "name", "", "description of the key, shown by ticket-key list")
	return cmd
}

// maxKeyFile is how much of a key file is read, in bytes.
const maxKeyFile = 16 << 10

// readPublicKey reads and checks the key in a file, or in stdin if the name is -.
func readPublicKey(in io.Reader, name string) (string, error) {
	if strings.Contains(name, "-----BEGIN") { // the error of Open would quote it
		return "", exit.Usagef("the argument is a key: want the name of its file, or - for standard input")
	}
	if name != "-" {
		file, err := os.Open(name)
		if err != nil {
			return "", exit.Usagef("%w", err)
		}
		defer file.Close()
		in = file
	}
	raw, err := io.ReadAll(io.LimitReader(in, maxKeyFile))
	if err != nil {
		return "", fmt.Errorf("read the key: %w", err)
	}
	text, err := textfile.Normalize(raw)
	if err != nil {
		return "", exit.Usagef("want a public key in PEM: %w", err)
	}
	if _, _, err := wire.ParseTicketKey(string(text)); err != nil {
		return "", exit.Usagef("%w", err)
	}
	return string(text), nil
}

func newTicketKeyListCmd() *cobra.Command {
	c := clusterWide()
	return c.BindOperation(&cobra.Command{Use: "list", Short: "List the ticket keys of all namespaces that the token covers"},
		func(cmd *cobra.Command, r *command.Client, _ []string) error {
			list, body, err := command.RequestJSON[wire.TicketKeys](cmd.Context(), r, command.Request{Path: wire.PathTicketKeys})
			if err != nil {
				return err
			}
			defer c.HintAtBinding(cmd)
			return c.Print(cmd.OutOrStdout(), body, func(w io.Writer, wide bool) error { return printTicketKeys(w, list.Keys, wide) })
		})
}

func printTicketKeys(w io.Writer, keys []wire.TicketKey, wide bool) error {
	columns := []string{"ID", "NAMESPACE", "NAME", "ALGORITHM", "STATE", "CREATED"}
	if wide {
		columns = append(columns, "CREATED BY", "REVOKED")
	}
	t := render.NewTable(w, columns...)
	for _, k := range keys {
		cells := []string{k.ID, k.NS, k.Name, k.Algorithm, k.State, render.Minute(k.CreatedAt), k.CreatedBy, render.Minute(k.RevokedAt)}
		t.AddRow(cells[:len(columns)]...)
	}
	return t.Print()
}

func newTicketKeyRevokeCmd() *cobra.Command {
	c := clusterWide()
	return c.BindOperation(&cobra.Command{
		Use:        "revoke ID",
		Short:      "Revoke a key permanently, and with it every ticket that it verifies",
		SuggestFor: []string{"rm", "remove", "delete"},
		Long: `Revoke a key permanently. The sessions and watches of its tickets are closed, and the leases of those sessions end.
To replace a key without that, add the new one, sign with it, and revoke the old one an hour later.`,
		ValidArgsFunction: command.CompleteFirst(completeTicketKeys),
	}, func(cmd *cobra.Command, r *command.Client, args []string) error {
		if !wire.IsTokenID(args[0]) {
			return exit.Usagef("the argument is not the id of a ticket key: rollcall ticket-key list shows the ids")
		}
		revoked, err := r.RevokeTicketKey(cmd.Context(), args[0])
		if err != nil {
			return err
		}
		return c.Printf(cmd.OutOrStdout(), revoked, "Key %s is revoked.\n", args[0])
	})
}

func completeTicketKeys(r *command.Client, cmd *cobra.Command, begin string) (ids []string) {
	keys, _ := r.Admin().TicketKeys(cmd.Context()) // a completion shows no errors
	for _, k := range keys {
		if k.State == wire.TokenActive && strings.HasPrefix(k.ID, begin) {
			ids = append(ids, k.ID+"\t"+render.Printable(strings.TrimSpace(k.NS+" "+k.Name)))
		}
	}
	return ids
}
