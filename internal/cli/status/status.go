// Package status is rollcall status and rollcall availability. It summarizes, lists and describes things in the words
// of the cluster, and has no opinion of its own about their states.
package status

import (
	"cmp"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// Commands returns the top-level commands of this package.
func Commands() []*cobra.Command { return []*cobra.Command{newStatusCmd(), newAvailabilityCmd()} }

// everydayKinds are the kinds that are listed without an incident, too.
var everydayKinds = []string{thing.Machine, thing.Service, thing.Instance, thing.Job, thing.Lock, thing.Device, thing.Room, thing.Person}

// statusCommand is rollcall status.
type statusCommand struct {
	command.Remote
	command.Consistency
	everywhere bool
	states     []string
	width      int  // of the summary
	height     int  // of the terminal, without the line of the prompt; 0 if the output is no terminal
	narrow     bool // the terminal has fewer columns than width, so it wraps lines by itself
}

func newStatusCmd() *cobra.Command {
	var c statusCommand
	cmd := c.Bind(&cobra.Command{
		Use:   "status [KIND] [NAME]",
		Short: "Show whether everything is all right, list things of a kind, or describe one",
		Long: `Show on one screen what is in trouble, how many things of each kind are in which state, and how the cluster is.
With KIND, list the machines, services, instances, jobs, locks, devices, rooms or people.
With NAME, describe each thing of that name. With both, describe one thing, even if it is called "jobs".

Exit codes: 0 nothing is in trouble, or all trouble is silenced; 1 something is in trouble, a voter is missing, the
cluster is out of space, or the command has failed; 2 usage error; 3 nothing has that name; 4 no quorum, so the output
may be out of date.
A stopped service is not in trouble. To test for a healthy instance, use rollcall alive SERVICE --state alive.`,
		Example: "  rollcall status\n  rollcall status -A -o json\n  rollcall status services --state down,degraded\n" +
			"  rollcall status payments\n  rollcall status lock orders/1042",
		SuggestFor:        []string{"describe", "get", "health", "overview", "things", "summary", "dashboard", "rooms", "people", "devices"},
		ValidArgsFunction: complete,
	}, c.run, &c.Consistency)

	f := cmd.Flags()
	f.BoolVarP(&c.everywhere, "all-namespaces", "A", false, "cover all namespaces that the token may read")
	f.StringSliceVar(&c.states, "state", nil, "list only the things in these states, such as down,degraded")
	f.Lookup("output").Usage = "output format: table, wide (shortens nothing, and adds columns) or json (ROLLCALL_OUTPUT)"
	command.RefuseEmpty(cmd, "state")
	_ = cmd.RegisterFlagCompletionFunc("state", cobra.FixedCompletions(thing.States, cobra.ShellCompDirectiveNoFileComp)) // fails for unknown flags only
	return cmd
}

func (c *statusCommand) run(cmd *cobra.Command, r *command.Client, args []string) error {
	kind, name, err := c.parse(args)
	if err != nil {
		return err
	}

	switch {
	case name != "":
		err = c.describe(cmd, r, kind, name)
	case kind != "" || len(c.states) > 0:
		err = c.list(cmd, r, kind)
	default:
		err = c.summarize(cmd, r)
	}

	if c.everywhere {
		c.HintAtBinding(cmd)
	}
	return err
}

func (c *statusCommand) parse(args []string) (kind, name string, err error) {
	if slices.Contains(args, "") {
		return "", "", exit.Usagef("an argument is empty: give a kind or a name, or leave it out")
	}
	if len(args) > 0 {
		kind = thing.ParseKind(args[0])
	}
	mayNameAService := kind == thing.Mail || kind == thing.Space || kind == thing.Bootstrap
	if mayNameAService && len(args) == 1 {
		kind = ""
	}
	if kind == "" || len(args) == 2 {
		name = cmp.Or(args[max(0, len(args)-1):]...)
	}

	switch {
	case len(args) == 2 && kind == "":
		return "", "", exit.Usagef("%q is no kind: want one of %s, or a single name", args[0], strings.Join(everydayKinds, ", "))
	case name != "" && len(c.states) > 0:
		return "", "", exit.Usagef("--state filters a list, so it takes a kind such as services, and no name")
	}
	for _, state := range c.states {
		if !slices.Contains(thing.States, state) {
			return "", "", exit.Usagef("state %q: want some of %s", state, strings.Join(thing.States, ", "))
		}
	}
	return kind, name, nil
}

// scope returns new query parameters for the things of a kind, or of all kinds, in the chosen namespaces.
func (c *statusCommand) scope(kind string) url.Values {
	q := url.Values{"ns": {c.Namespace()}, "limit": {maxPage}}
	command.SetUnlessEmpty(q, "kind", kind)
	if c.everywhere {
		q.Set("everywhere", "true")
	}
	return q
}

// place names the chosen namespaces in a sentence.
func (c *statusCommand) place() string {
	if c.everywhere {
		return "any namespace"
	}
	return "namespace " + c.Namespace()
}

// needsAttention reports whether a thing makes the exit code 1.
func needsAttention(t wire.Thing) bool { return t.Severity != "" && !t.Silenced }

// complete offers kinds and names, and after a kind only its names.
func complete(cmd *cobra.Command, args []string, begin string) ([]string, cobra.ShellCompDirective) {
	kind := thing.ParseKind(cmp.Or(args...))
	if len(args) > 1 || len(args) == 1 && kind == "" {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}

	offers, directive := completeNames(cmd, kind, begin)
	for _, k := range everydayKinds {
		if len(args) == 0 && strings.HasPrefix(thing.Plural(k), begin) {
			offers = append(offers, thing.Plural(k)+"\tlist them")
		}
	}
	return offers, directive
}

// completeNames offers the names of the things of some kinds, which commas separate, or of all kinds.
func completeNames(cmd *cobra.Command, kinds, begin string) ([]string, cobra.ShellCompDirective) {
	return command.CompleteFirst(func(r *command.Client, cmd *cobra.Command, begin string) (names []string) {
		query := url.Values{"limit": {maxPage}}
		command.SetUnlessEmpty(query, "kind", kinds)
		command.SetUnlessEmpty(query, "q", begin)
		for _, t := range tryGet[wire.Things](cmd.Context(), r, wire.PathThings, query).Things {
			if strings.HasPrefix(t.Name, begin) && t.Name == printable(t.Name) {
				names = append(names, t.Name+"\t"+t.Kind+", "+t.State)
			}
		}
		return names
	})(cmd, nil, begin)
}
