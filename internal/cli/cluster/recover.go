package cluster

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/node/recovery"
)

// recoverCommand is rollcall cluster recover. It works on the data directory of a
// stopped node, and sends no request to a cluster.
type recoverCommand struct {
	command.Output
	command.Confirmation
	dataDir string
}

// recoveryReport is what rollcall cluster recover prints with -o json.
type recoveryReport struct {
	Node         string `json:"node"`
	ClusterID    string `json:"cluster_id"`
	OldClusterID string `json:"old_cluster_id"`
	Index        uint64 `json:"index"` // of the last log entry that the node had
	Leases       uint64 `json:"leases"`
	Messages     uint64 `json:"messages"`
}

func newRecoverCmd() *cobra.Command {
	c := &recoverCommand{}
	cmd := &cobra.Command{
		Use:   "recover --data-dir DIR",
		Short: "Make a stopped node the only voter, after the permanent loss of a majority",
		Long: `Make a stopped node the only voter of a new cluster, which keeps the node's state. Use this only when a majority of the
old cluster's voters is lost permanently. Run it on the machine of the node with the newest log, which may be a spare or
an edge: the command prints the last entry before it asks for confirmation. Changes that only the lost nodes had are
gone. Never start the other nodes with their old data directories: empty the directories, and the nodes join as new
members. The command refuses to run while the node runs, if its directory is damaged, or if a majority of the voters
still responds. It also replaces a damaged snapshot of a cluster's only voter, which keeps its data.`,
		Example: "  rollcall cluster recover --data-dir /var/lib/rollcall",
		Args:    command.RequireArgs(0, 0, ""),
		RunE:    func(cmd *cobra.Command, _ []string) error { return c.recoverNode(cmd) },
	}
	c.Output.AddFlags(cmd)
	c.Confirmation.AddFlags(cmd)
	cmd.Flags().StringVar(&c.dataDir, "data-dir", "", "data directory of the stopped node")
	return cmd
}

func (c *recoverCommand) recoverNode(cmd *cobra.Command) (err error) {
	if c.dataDir == "" {
		return exit.Usagef("--data-dir is not set: name the data directory of the node that is to become the only voter")
	}
	r, err := recovery.Open(cmd.Context(), c.dataDir, nil)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	describeRecovery(cmd.ErrOrStderr(), r)
	err = c.Confirm(cmd, "\nThis node becomes the only voter of a new cluster. Changes that only the other nodes had are lost.\nNever start the other nodes again with their old data directories.")
	if err != nil {
		return err
	}
	id, err := r.Commit()
	if err != nil {
		return err
	}
	had := r.Info()
	report := recoveryReport{Node: had.Node, ClusterID: id, OldClusterID: had.ClusterID, Index: had.Index, Leases: had.Leases, Messages: had.Messages}
	return c.Printf(cmd.OutOrStdout(), report, "%s is the only voter of cluster %s. Start it, and then the other nodes with empty data directories.\n", render.Printable(had.Node), id)
}

// describeRecovery prints what the node has, and what may be lost.
func describeRecovery(w io.Writer, r *recovery.Recovery) {
	had := r.Info()
	last := "unknown"
	if !had.LastEntry.IsZero() {
		last = had.LastEntry.UTC().Format(time.RFC3339)
	}
	answers := "none of the other voters responds"
	if len(r.Answers) > 0 {
		answers = "these other voters still respond: " + strings.Join(r.Answers, ", ") + "; stop them"
	}
	fmt.Fprintf(w, "Node %s of cluster %s, whose voters are %s; %s.\n", render.Printable(had.Node), render.Printable(had.ClusterID), strings.Join(r.Voters, ", "), answers)
	fmt.Fprintf(w, "It has %s and %s; the last entry of its log is %d of term %d, appended %s.\n",
		render.Count(had.Leases, "lease"), render.Count(had.Messages, "message"), had.Index, had.Term, last)
	fmt.Fprintln(w, "All changes that were acknowledged after that entry are lost.")
	if !r.Votes {
		fmt.Fprintln(w, "It has no vote, so no write waited for it: compare its last entry with those of the other remaining nodes. If it is an edge, start it without --edge afterwards.")
	}
}
