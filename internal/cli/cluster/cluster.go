// Package cluster holds the command cluster: status, membership, backup, restore and recovery.
package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/advice"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// Commands returns the top-level commands of this package.
func Commands() []*cobra.Command {
	return []*cobra.Command{newClusterCmd()}
}

func newClusterCmd() *cobra.Command {
	return command.Group(&cobra.Command{Use: "cluster", Short: "Show the cluster's status, change its members, back it up and restore it"},
		newStatusCmd(), newRemoveCmd(), newTransferCmd(), newRaiseRulesCmd(), newReleaseCmd(), newBackupCmd(), newRestoreCmd(), newRecoverCmd())
}

func newStatusCmd() *cobra.Command {
	var c command.Remote
	return c.BindOperation(&cobra.Command{Use: "status", Short: "Show the leader, and the state of each node in gossip and in Raft", SuggestFor: []string{"members", "member", "nodes", "peers", "leader", "list", "ls", "info"}},
		func(cmd *cobra.Command, r *command.Client, _ []string) error {
			status, body, err := command.RequestJSON[wire.Cluster](cmd.Context(), r, command.Request{Path: wire.PathCluster})
			if err != nil {
				return err
			}
			if status.ClusterID == "" && len(c.Addr) > 1 {
				if member, memberBody := findMemberView(cmd.Context(), c.ClientConfig()); member != nil {
					status, body = member, memberBody
				}
			}
			err = c.Print(cmd.OutOrStdout(), body, func(w io.Writer, wide bool) error {
				defer explainNodes(cmd, status)
				return printCluster(w, status, wide)
			})
			if err == nil && status.Leader == "" {
				return exit.WithCode(exit.NoQuorum, errors.New("no leader is known; run rollcall doctor for details"))
			}
			return err
		})
}

// findMemberView returns the view of the first endpoint whose node belongs to a cluster, or nil.
func findMemberView(ctx context.Context, config clientsdk.Config) (*wire.Cluster, []byte) {
	config.Retry = clientsdk.Retry{Tries: 1}
	for _, endpoint := range config.Endpoints {
		config.Endpoints = []string{endpoint}
		r, err := command.NewClient(config)
		if err != nil {
			continue
		}
		view, body, err := command.RequestJSON[wire.Cluster](ctx, r, command.Request{Path: wire.PathCluster})
		r.Close()
		if err == nil && view.ClusterID != "" {
			return view, body
		}
	}
	return nil, nil
}

func printCluster(w io.Writer, c *wire.Cluster, wide bool) error {
	waiting, _ := advice.WaitingNodes(c)
	if c.ClusterID == "" && len(waiting) > 0 {
		fmt.Fprint(w, "the node that responded belongs to no cluster yet\n\n")
	} else if c.ClusterID == "" {
		fmt.Fprint(w, "no cluster has been bootstrapped yet\n\n")
	} else {
		leader := cmp.Or(c.Leader, "none known")
		fmt.Fprintf(w, "cluster %s, leader %s, term %d%s\n\n", render.Printable(c.ClusterID), render.Printable(leader), c.Term, render.IfWide(wide, ", revision %d", c.Revision))
	}
	t := render.NewTable(w, "NODE", "ROLE", "GOSSIP", "HTTP", "RAFT", "APPLIED", "LAST CONTACT", "VERSION")
	for _, n := range c.Nodes {
		t.AddRow(n.ID, n.Role, n.Gossip, n.HTTPAddr, n.RaftAddr, strconv.FormatUint(n.Applied, 10), contactText(n.LastContactMS), n.Version)
	}
	if err := t.Print(); err != nil {
		return err
	}
	if c.ClusterID == "" && len(c.Nodes) > 1 && len(waiting) == 0 {
		fmt.Fprint(w, "\nThe node that responded has no data, and cannot tell whether the others have any: run rollcall doctor before you empty a data directory\n")
	}
	full := advice.OtherFullDisks(c)
	for _, n := range c.Nodes {
		if n.LostVoterData {
			fmt.Fprintf(w, "\n%s: it was a voter, and has returned without its data\n", render.Printable(n.ID))
		}
		if slices.Contains(full, n.ID) {
			fmt.Fprintf(w, "\n%s: its disk is nearly full\n", render.Printable(n.ID))
		}
		if n.DiskSlow {
			fmt.Fprintf(w, "\n%s: its disk is slow, writes take more than 200 ms\n", render.Printable(n.ID))
		}
	}
	for _, id := range advice.UnsafeNodes(c) {
		fmt.Fprintf(w, "\n%s\n%s\n", render.Printable(advice.UnsafeNode(c, id)), render.Printable(advice.BootstrapCure(id)))
	}
	for _, s := range c.Shortages {
		fmt.Fprintf(w, "\n%s\n", render.Printable(advice.Shortage(s)))
	}
	if c.RulesBlocked != nil {
		problem, advice := ExplainBlockedRules(c)
		fmt.Fprintf(w, "\n%s\n%s\n", render.Printable(problem), render.Printable(advice))
	}
	if c.RulesHeld != nil {
		problem, advice := ExplainHeldRules(c)
		fmt.Fprintf(w, "\n%s\n%s\n", render.Printable(problem), advice)
	}
	return printHolds(w, c.Protection.Holds)
}

// explainNodes says what the table cannot show about the nodes without a vote.
func explainNodes(cmd *cobra.Command, c *wire.Cluster) {
	if c.Leader == "" {
		return
	}

	waiting, _ := advice.WaitingNodes(c)
	for _, n := range c.Nodes {
		id, joining := render.Printable(n.ID), n.Role == "joining"
		isBehind := n.LastContactMS < command.StaleAfter.Milliseconds() && n.StalenessMS != nil && *n.StalenessMS > command.StaleAfter.Milliseconds()

		switch {
		case n.LostVoterData, slices.Contains(waiting, n.ID): // printCluster explains it
		case n.DiskFull && isBehind && (joining || n.Role == "edge"):
			cmd.PrintErrf("rollcall: %s has stopped replicating and refuses clients: free or enlarge its disk\n", id)
		case joining && n.Gossip == "alive":
			command.HintLine(cmd, "joining means that %s has no vote: it is a spare, or is still catching up", id)
		case joining:
			cmd.PrintErrf("rollcall: joining means that %s has no vote: it was a spare, or has lost its vote while away; start it, or run rollcall cluster remove %s\n", id, id)
		}
	}
}

// printHolds lists the services whose leases are held, if there are any.
func printHolds(w io.Writer, holds []wire.Held) error {
	if len(holds) == 0 {
		return nil
	}
	fmt.Fprint(w, "\nLeases that are held instead of ended, because too many fell silent at once (rollcall cluster release ends them):\n\n")
	t := render.NewTable(w, "NAMESPACE", "SERVICE", "HELD", "SINCE", "ENDS IN", "REASON")
	for _, h := range holds {
		t.AddRow(h.NS, h.Service, strconv.Itoa(h.Held), render.Milliseconds(h.SinceMS)+" ago", render.Milliseconds(h.EndsMS), h.Reason)
	}
	return t.Print()
}

func contactText(ms int64) string {
	if ms >= wire.Unknown {
		return "unknown"
	}
	return render.Milliseconds(ms) + " ago"
}

func newTransferCmd() *cobra.Command {
	var c command.Remote
	return c.BindOperation(&cobra.Command{Use: "transfer [NODE]", Short: "Transfer leadership to NODE, or to any other voter"},
		func(cmd *cobra.Command, r *command.Client, args []string) error {
			query, done := url.Values{}, "The leadership is handed over."
			if to := cmp.Or(args...); to != "" {
				query.Set("to", to)
				done = to + " leads now."
			}
			body, _, err := r.Call(cmd.Context(), command.Request{Method: "POST", Path: wire.PathCluster + "/transfer", Query: query})
			if p, ok := errors.AsType[*wire.Problem](err); ok && p.Code == wire.CodeNoLeader {
				// Only the detail: "no_leader: n1 goes on leading" would be confusing.
				return exit.WithCode(exit.NoQuorum, errors.New(p.Detail))
			}
			if err != nil {
				return err
			}
			return c.Printf(cmd.OutOrStdout(), body, "%s\n", done)
		})
}

func newReleaseCmd() *cobra.Command {
	var c command.Remote
	var service string
	cmd := c.BindOperation(&cobra.Command{Use: "release", Short: "Expire the held leases of a namespace (--ns) or a service that are still not renewed"},
		func(cmd *cobra.Command, r *command.Client, _ []string) error {
			query := url.Values{}
			command.SetUnlessEmpty(query, "service", service)
			released, body, err := command.RequestJSON[wire.Released](cmd.Context(), r, command.Request{Method: "POST", Path: wire.PathRelease, Query: query})
			if err != nil {
				return err
			}
			return c.Printf(cmd.OutOrStdout(), body, "Leases that are no longer held: %d.\n", released.Released)
		})
	cmd.Flags().StringVar(&service, "service", "", "only leases of this service")
	return cmd
}
