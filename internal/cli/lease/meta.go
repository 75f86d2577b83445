package lease

import (
	"math"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// metaCommand is rollcall meta.
type metaCommand struct {
	changeCommand
	remove []string
}

func newMetaCmd() *cobra.Command {
	var c metaCommand
	cmd := c.Bind(&cobra.Command{
		Use:     "meta ID [KEY=VALUE]...",
		Short:   "Set or remove keys in the metadata of a lease, and keep the others",
		Example: "  rollcall meta web-1 zone=b weight=5\n  rollcall meta web-1 --remove weight",
		Args:    command.RequireArgs(1, math.MaxInt, "ID [KEY=VALUE]..."),
	}, c.withEpoch(c.mergeMeta))
	cmd.Flags().Uint64Var(&c.epoch, "epoch", 0, epochUsage)
	cmd.Flags().StringArrayVar(&c.remove, "remove", nil, "key to remove; may be repeated")
	return cmd
}

func (c *metaCommand) mergeMeta(cmd *cobra.Command, r *command.Client, args []string) error {
	set := map[string]string{}
	for _, pair := range args[1:] {
		key, value, ok := strings.Cut(pair, "=")
		if !ok {
			return exit.Usagef("meta %q: want KEY=VALUE, or --remove KEY", pair)
		}
		set[key] = value
	}
	if len(set)+len(c.remove) == 0 {
		return exit.Usagef("nothing to change: give KEY=VALUE or --remove KEY")
	}
	patch := clientsdk.MergeMeta(set, c.remove...)
	patch.Epoch = c.epoch
	l, body, err := command.RequestJSON[wire.Lease](cmd.Context(), r, command.Request{Method: "PATCH", Path: command.LeasePath(args[0], ""), Body: patch})
	if err != nil {
		return err
	}
	meta := "no meta"
	if len(l.Meta) > 0 {
		meta = "meta " + render.Printable(render.Meta(l.Meta))
	}
	return c.Printf(cmd.OutOrStdout(), body, "%s has %s%s.\n", l.ID, meta, c.IfWide(": epoch %d, revision %d", l.Epoch, l.Revision))
}
