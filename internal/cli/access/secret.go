// Package access holds the commands secret and token, which secure a cluster and admit its clients.
package access

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/flagparse"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/lib/inherited"
	"github.com/rollcall/rollcall/internal/secret"
)

// Commands returns the top-level commands of this package.
func Commands() []*cobra.Command {
	return []*cobra.Command{newSecretCmd(), newTokenCmd(), newTicketKeyCmd(), newPingKeyCmd(), newKickCmd(), newBanCmd()}
}

func newSecretCmd() *cobra.Command {
	show := command.Group(&cobra.Command{Use: "show", Short: "Print the CA certificate or the first admin token of a secret, without contacting a node"},
		newSecretShowCmd("ca", "Print the cluster's CA certificate, for curl, browsers and proxies", printCA),
		newSecretShowCmd("admin-token", "Print the first admin token", printAdminToken),
	)
	return command.Group(&cobra.Command{Use: "secret", Short: "Generate the secret that secures a cluster, and show the credentials derived from it"}, newSecretNewCmd(), show)
}

func newSecretNewCmd() *cobra.Command {
	var path string
	cmd := &cobra.Command{
		Use:   "new",
		Short: "Generate a secret for the nodes of a cluster",
		Long: `Generate a secret for the nodes of a cluster. Give it to every node with --secret-file, and to nobody else: it grants
full access. If standard output is a file, that file gets mode 0600.`,
		Example: "  rollcall secret new > cluster.secret\n  rollcall secret new --out cluster.secret",
		RunE: func(cmd *cobra.Command, _ []string) error {
			line := []byte(secret.New() + "\n")
			out := cmd.OutOrStdout()
			if _, isDescriptor := inherited.Descriptor(path); isDescriptor {
				f, err := inherited.OpenFile(path, os.O_WRONLY, 0)
				if err != nil {
					return err
				}
				defer f.Close()
				out = f
			} else if cmd.Flags().Changed("out") {
				return createSecretFile(flagparse.ExpandHome(path), line)
			}
			if err := command.MakePrivate(cmd, out); err != nil { // a node would refuse the file
				return fmt.Errorf("set mode 0600 on standard output: %w; create the file with --out", err)
			}
			return render.PrintText(out, line)
		},
	}
	cmd.Flags().StringVar(&path, "out", "", "create this file with mode 0600; an existing file is never overwritten")
	return cmd
}

// createSecretFile writes a new file, and leaves none behind if that fails.
func createSecretFile(path string, line []byte) error {
	if path == "" {
		return exit.Usagef("--out is empty: name a file, or leave it out for standard output")
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, command.PrivateMode)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s exists, and a cluster may depend on it: name another file", path)
	}
	if err != nil {
		return fmt.Errorf("create the secret: %w", err)
	}
	_, err = file.Write(line)
	if err := errors.Join(err, file.Sync(), file.Close()); err != nil {
		return fmt.Errorf("write the secret: %w", errors.Join(err, os.Remove(path)))
	}
	return nil
}

func newSecretShowCmd(use, short string, show func(*cobra.Command, *secret.Keys) error) *cobra.Command {
	var file secretFile
	cmd := &cobra.Command{
		Use:     use,
		Short:   short,
		Example: "  rollcall secret show " + use + " --secret-file cluster.secret",
		RunE: func(cmd *cobra.Command, _ []string) error {
			keys, err := file.loadKeys()
			if err != nil {
				return err
			}
			return show(cmd, keys)
		},
	}
	file.addFlags(cmd)
	return cmd
}

func printCA(cmd *cobra.Command, keys *secret.Keys) error {
	return render.PrintText(cmd.OutOrStdout(), keys.CAPEM())
}

func printAdminToken(cmd *cobra.Command, keys *secret.Keys) error {
	token := keys.AdminTokens()[0].Text()
	return render.PrintText(command.Private(cmd, cmd.OutOrStdout()), []byte(token+"\n"))
}

// secretFile is the flag --secret-file of the commands that work without a node.
type secretFile struct{ path string }

func (s *secretFile) addFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&s.path, "secret-file", "", "file with the cluster's secret (ROLLCALL_SECRET_FILE)")
	command.AddPreRun(cmd, func(cmd *cobra.Command) error { return flagparse.ApplyEnvironment(cmd.Flags(), "secret-file") })
}

func (s *secretFile) loadKeys() (*secret.Keys, error) {
	if s.path == "" {
		return nil, exit.Usagef("name the file with the cluster's secret: --secret-file or ROLLCALL_SECRET_FILE")
	}
	keys, err := secret.Load(flagparse.ExpandHome(s.path))
	return keys, exit.WithCode(exit.Usage, err)
}
