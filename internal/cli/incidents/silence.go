package incidents

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// matchFlags are the flags that name what a silence matches.
var matchFlags = []string{wire.MatchID, wire.MatchService, wire.MatchMachine, wire.MatchTag}

// silenceCommand is rollcall silence.
type silenceCommand struct {
	command.Remote
	command.Consistency
	note   command.Note
	length time.Duration
	end    bool
}

func newSilenceCmd() *cobra.Command {
	var c silenceCommand
	cmd := c.Bind(&cobra.Command{
		Use:   "silence [NAME]",
		Short: "Keep incidents from being reported for a while, or list the silences",
		Long: `Keep the incidents of NAME from being reported for a time. NAME is an id, a service, a machine, a lock or a node;
--id, --service, --machine and --tag match only one kind of name. The incidents still open and are listed, and what is still
wrong when the silence ends is reported then. Silencing a name again replaces its silence. Without a name, list the silences.`,
		Example:    "  rollcall silence db1 --for 2h --reason 'new disks'\n  rollcall silence --tag staging --for 7d\n  rollcall silence\n  rollcall silence db1 --end",
		SuggestFor: []string{"mute", "snooze", "unsilence"},
	}, c.run, &c.note, &c.Consistency)
	f := cmd.Flags()
	f.DurationVar(&c.length, "for", 0, "how long the silence lasts, at most 30d")
	f.BoolVar(&c.end, "end", false, "end the silence now")
	f.String(wire.MatchID, "", "silence this id")
	f.String(wire.MatchService, "", "silence this service")
	f.String(wire.MatchMachine, "", "silence this machine and the services of its agent")
	f.String(wire.MatchTag, "", "silence the instances with this tag")
	command.RefuseEmpty(cmd, matchFlags...)
	return cmd
}

func (c *silenceCommand) run(cmd *cobra.Command, r *command.Client, names []string) error {
	match, timed := wire.MatchAny, cmd.Flags().Changed("for")
	for _, flag := range matchFlags {
		if f := cmd.Flags().Lookup(flag); f.Changed {
			match, names = flag, append(names, f.Value.String())
		}
	}
	switch {
	case len(names) == 0 && !timed && !c.end && c.note.Reason == "":
		return c.list(cmd, r)
	case len(names) != 1:
		return exit.Usagef("silence wants exactly one of NAME, --id, --service, --machine and --tag")
	case timed == c.end:
		return exit.Usagef("silence wants either --for, such as --for 2h, or --end; without a name it lists the silences")
	case c.end:
		return c.endEarly(cmd, r, match, names[0])
	case c.length < wire.MinSilence || c.length > wire.MaxSilence:
		return exit.Usagef("--for %s: want 1s to 30d", render.Duration(c.length))
	}
	s, body, err := command.RequestJSON[wire.Silence](cmd.Context(), r, command.Request{
		Method: http.MethodPost, Path: wire.PathSilences,
		Body: wire.NewSilence{Match: match, Name: names[0], ForMS: c.length.Milliseconds(), Reason: c.note.Reason, Author: c.note.Author},
	})
	if err != nil {
		return err
	}
	text := fmt.Sprintf("Silenced %s until %s.\n", describeSilence(s), render.Minute(s.Until))
	switch found, err := findMatches(cmd.Context(), r, s); {
	case err != nil:
		defer fmt.Fprintf(cmd.ErrOrStderr(), "rollcall: the silence is set, but what it matches is unknown: %v\n", err)
	case len(found) == 0:
		defer fmt.Fprintf(cmd.ErrOrStderr(), "rollcall: the silence matches nothing in namespace %s now: check the name, or end it with --end\n", s.NS)
	default:
		text += "It matches " + render.Printable(strings.Join(found, ", ")) + ".\n"
	}
	return c.Printf(cmd.OutOrStdout(), body, "%s", text)
}

func describeSilence(s *wire.Silence) string {
	return render.Printable(strings.TrimPrefix(s.Match+" "+s.Name, wire.MatchAny+" "))
}

func (c *silenceCommand) list(cmd *cobra.Command, r *command.Client) error {
	list, err := fetch[wire.Silences](cmd.Context(), r, wire.PathSilences, c.Query(), cmd.ErrOrStderr())
	if err != nil {
		return err
	}
	if len(list.Silences) == 0 {
		return c.Printf(cmd.OutOrStdout(), list, "Namespace %s has no silences.\n", c.NS)
	}
	return c.Print(cmd.OutOrStdout(), list, func(w io.Writer, _ bool) error {
		t := render.NewTable(w, "NAME", "MATCH", "UNTIL (UTC)", "AUTHOR", "REASON")
		for _, s := range list.Silences {
			t.AddRow(s.Name, s.Match, s.Until.Time().Format(time.DateTime), s.Author, s.Reason)
		}
		return t.Print()
	})
}

// endEarly ends the silences of a name. For wire.MatchAny it ends them whatever they match.
func (c *silenceCommand) endEarly(cmd *cobra.Command, r *command.Client, match, name string) error {
	list, err := fetch[wire.Silences](cmd.Context(), r, wire.PathSilences, url.Values{"consistency": {"leader"}}, io.Discard)
	if err != nil {
		return err
	}
	result := exit.NotAlivef("namespace %s has no silence of %s: rollcall silence lists them", c.NS, describeSilence(&wire.Silence{Match: match, Name: name}))
	for _, s := range list.Silences {
		named := s.Name == name || s.Match == wire.MatchMachine && strings.EqualFold(s.Name, name)
		if !named || match != wire.MatchAny && match != s.Match {
			continue
		}
		body, _, err := r.Call(cmd.Context(), command.Request{Method: http.MethodDelete, Path: wire.PathSilences, Query: url.Values{"match": {s.Match}, "name": {s.Name}}})
		if err != nil {
			return err
		}
		result = c.Printf(cmd.OutOrStdout(), body, "Ended the silence of %s.\n", describeSilence(&s))
	}
	return result
}
