package main

import (
	"errors"
	"fmt"
	"io"
	"net/url"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
)

func newClusterCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "cluster", Short: "Show the cluster, change its members, back it up and restore it"}
	requireSubcommand(cmd)
	cmd.AddCommand(newClusterStatusCmd(), newClusterRemoveCmd(), newClusterTransferCmd(), newClusterReleaseCmd(),
		newClusterBackupCmd(), newClusterRestoreCmd(), newClusterRecoverCmd())
	return cmd
}

// clusterCommand holds the flags that all subcommands of rollcall cluster share.
type clusterCommand struct {
	connection
	output
}

func (c *clusterCommand) newCmd(use, short string, args cobra.PositionalArgs, run func(*cobra.Command, *clusterClient, []string) error) *cobra.Command {
	cmd := &cobra.Command{
		Use:   use,
		Short: short,
		Args:  args,
		RunE: func(cmd *cobra.Command, args []string) error {
			r, err := c.openClient()
			if err != nil {
				return err
			}
			defer r.close()
			return refusalToFailure(run(cmd, r, args))
		},
	}
	c.connection.addFlags(cmd)
	c.output.addFlags(cmd)
	return cmd
}

func newClusterStatusCmd() *cobra.Command {
	c := &clusterCommand{}
	return c.newCmd("status", "Show the leader, and the state of each node as gossip and Raft see it", requireArgs(0, 0, ""),
		func(cmd *cobra.Command, r *clusterClient, _ []string) error {
			status, body, err := requestJSON[wire.Cluster](cmd.Context(), r, clientRequest{path: wire.PathCluster})
			if err != nil {
				return err
			}
			if c.wantsJSON() {
				err = printBody(cmd.OutOrStdout(), body)
			} else {
				err = printCluster(cmd.OutOrStdout(), status, c.wantsWide())
			}
			if err == nil && status.Leader == "" {
				return &exitError{exitNoQuorum, errors.New("no leader is known; rollcall doctor says more")}
			}
			return err
		})
}

func printCluster(w io.Writer, c *wire.Cluster, wide bool) error {
	if c.ClusterID == "" {
		fmt.Fprint(w, "no cluster has been founded yet\n\n")
	}
	leader := c.Leader
	if leader == "" {
		leader = "none known"
	}
	if c.ClusterID != "" {
		fmt.Fprintf(w, "cluster %s, leader %s, term %d%s\n\n", printable(c.ClusterID), printable(leader), c.Term, ifWide(wide, ", revision %d", c.Revision))
	}
	t := newTable(w, "NODE", "ROLE", "GOSSIP", "HTTP", "RAFT", "APPLIED", "LAST CONTACT", "VERSION")
	for _, n := range c.Nodes {
		t.addRow(n.ID, n.Role, n.Gossip, n.HTTPAddr, n.RaftAddr, strconv.FormatUint(n.Applied, 10), contactText(n.LastContactMS), n.Version)
	}
	if err := t.print(); err != nil {
		return err
	}
	for _, n := range c.Nodes {
		if n.DiskFull {
			fmt.Fprintf(w, "\n%s: less than 5 %% of its disk is free\n", printable(n.ID))
		}
		if n.DiskSlow {
			fmt.Fprintf(w, "\n%s: its disk is slow, writes take more than 200 ms\n", printable(n.ID))
		}
	}
	if c.RulesBlocked != nil {
		problem, advice := explainBlockedRules(c)
		fmt.Fprintf(w, "\n%s\n%s\n", printable(problem), printable(advice))
	}
	return printHolds(w, c.Protection.Holds)
}

// printHolds lists the services whose leases are held, if there are any.
func printHolds(w io.Writer, holds []wire.Held) error {
	if len(holds) == 0 {
		return nil
	}
	fmt.Fprint(w, "\nLeases that are held instead of ended, because too many fell silent at once (rollcall cluster release ends them):\n\n")
	t := newTable(w, "NAMESPACE", "SERVICE", "HELD", "SINCE", "ENDS IN", "REASON")
	for _, h := range holds {
		t.addRow(h.NS, h.Service, strconv.Itoa(h.Held), formatMilliseconds(h.SinceMS)+" ago", formatMilliseconds(h.EndsMS), h.Reason)
	}
	return t.print()
}

func contactText(ms int64) string {
	if ms >= wire.Unknown {
		return "unknown"
	}
	return formatMilliseconds(ms) + " ago"
}

func newClusterRemoveCmd() *cobra.Command {
	c := &clusterCommand{}
	return c.newCmd("remove NODE", "Remove a node that will not come back", requireArgs(1, 1, "NODE"),
		func(cmd *cobra.Command, r *clusterClient, args []string) error {
			body, _, err := r.sendRequest(cmd.Context(), clientRequest{method: "DELETE", path: wire.PathCluster + "/nodes/" + url.PathEscape(args[0])})
			return c.printDone(cmd, body, err, "%s is removed.\n", args[0])
		})
}

func newClusterTransferCmd() *cobra.Command {
	c := &clusterCommand{}
	return c.newCmd("transfer [NODE]", "Hand the leadership over to another voter, or to the one that is named", requireArgs(0, 1, "[NODE]"),
		func(cmd *cobra.Command, r *clusterClient, args []string) error {
			query, done := url.Values{}, "The leadership is handed over."
			if len(args) > 0 && args[0] != "" {
				query.Set("to", args[0])
				done = args[0] + " leads now."
			}
			body, _, err := r.sendRequest(cmd.Context(), clientRequest{method: "POST", path: wire.PathCluster + "/transfer", query: query})
			if p, ok := errors.AsType[*wire.Problem](err); ok && p.Code == wire.CodeNoLeader {
				// Only the detail: "no_leader: n1 goes on leading" would be confusing.
				return &exitError{exitNoQuorum, errors.New(p.Detail)}
			}
			return c.printDone(cmd, body, err, "%s\n", done)
		})
}

func newClusterReleaseCmd() *cobra.Command {
	c := &clusterCommand{}
	var service string
	cmd := c.newCmd("release", "End the held leases of a namespace (--ns) or a service that are still silent", requireArgs(0, 0, ""),
		func(cmd *cobra.Command, r *clusterClient, _ []string) error {
			query := url.Values{}
			setUnlessEmpty(query, "service", service)
			released, body, err := requestJSON[wire.Released](cmd.Context(), r, clientRequest{method: "POST", path: wire.PathRelease, query: query})
			if err != nil {
				return err
			}
			return c.printDone(cmd, body, nil, "Leases that are no longer held: %d.\n", released.Released)
		})
	cmd.Flags().StringVar(&service, "service", "", "only leases of this service")
	return cmd
}

// printDone prints the body of an answer with -o json, else a sentence.
func (c *clusterCommand) printDone(cmd *cobra.Command, body []byte, err error, sentence string, args ...any) error {
	if err != nil {
		return err
	}
	if c.wantsJSON() {
		return printBody(cmd.OutOrStdout(), body)
	}
	fmt.Fprintf(cmd.OutOrStdout(), sentence, args...)
	return nil
}
