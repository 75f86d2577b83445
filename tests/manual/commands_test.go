package manual_test

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rollcall/rollcall/internal/cli"
	"github.com/rollcall/rollcall/internal/cli/flagparse"
	"github.com/rollcall/rollcall/internal/settings"
)

// addCommands records the commands of the program, and the variables of the server's settings.
func (r *repository) addCommands() {
	root := cli.NewRoot("")
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	root.InitDefaultVersionFlag()
	r.commands = []*cobra.Command{root}
	for i := 0; i < len(r.commands); i++ {
		r.commands[i].InitDefaultHelpFlag()
		r.commands = append(r.commands, r.commands[i].Commands()...)
	}
	subcommand(root, "server").Flags().VisitAll(func(f *pflag.Flag) {
		if settings.IsSetting(f.Name) {
			r.variables[flagparse.Variable(f.Name)] = true
		}
	})
}

func subcommand(parent *cobra.Command, name string) *cobra.Command {
	for _, cmd := range parent.Commands() {
		if cmd.Name() == name {
			return cmd
		}
	}
	return nil
}

// checkCommands checks command lines by their first word:
//
//   - After rollcall, the subcommand must exist and have each flag.
//   - A span may omit rollcall and parent commands, as in "restore --force".
//   - A span that begins with a flag needs some command that has it. In a table of cli.md
//     whose rows begin with a command, that command or one below it must have it.
//   - Any other word is another program, whose flags are not checked.
func (r *repository) checkCommands(p *page, report reporter) {
	for i, code := range slices.Concat(p.spans, p.shell) {
		for _, words := range commands(strings.Replace(code.text, "go run ./cmd/rollcall", "rollcall", 1)) {
			candidates := r.commands
			switch {
			case path.Base(words[0]) == "rollcall":
				cmd, rest := descend(r.commands[0], words[1:])
				if len(rest) > 0 && lowerWord.MatchString(rest[0]) && cmd.HasSubCommands() && !strings.Contains(cmd.Use, " ") {
					report(code.line, "command", cmd.CommandPath()+" "+rest[0])
					continue
				}
				candidates = []*cobra.Command{cmd}
			case i >= len(p.spans):
				continue
			case words[0][0] != '-':
				candidates = r.commandsNamed(words)
			case p.path == "docs/reference/cli.md":
				candidates = r.commandsOfRow(p.lines[code.line-1])
			}
			checkFlags(candidates, words, code.line, report)
		}
	}
}

// descend follows words down the tree of commands, and returns those that are left.
func descend(cmd *cobra.Command, words []string) (*cobra.Command, []string) {
	for len(words) > 0 && subcommand(cmd, words[0]) != nil {
		cmd, words = subcommand(cmd, words[0]), words[1:]
	}
	return cmd, words
}

// commandsNamed returns the commands, at any depth, that the first words may mean.
func (r *repository) commandsNamed(words []string) []*cobra.Command {
	var named []*cobra.Command
	for _, cmd := range r.commands {
		if cmd.Name() == words[0] {
			cmd, _ = descend(cmd, words[1:])
			named = append(named, cmd)
		}
	}
	return named
}

var commandRow = regexp.MustCompile("^\\| `((?:rollcall|bench) [^`]+)`")

// commandsOfRow returns the command in the first cell of a table row and its subcommands. For
// any other line it returns all commands.
func (r *repository) commandsOfRow(line string) []*cobra.Command {
	m := commandRow.FindStringSubmatch(line)
	if m == nil {
		return r.commands
	}
	cmd, _ := descend(r.commands[0], strings.Fields(strings.TrimPrefix(m[1], "rollcall ")))
	return append([]*cobra.Command{cmd}, cmd.Commands()...)
}

var longFlag = regexp.MustCompile(`^\[?--([a-z][a-z0-9-]*)`)

// checkFlags reports each long flag before "--" that none of the candidates has.
func checkFlags(candidates []*cobra.Command, words []string, line int, report reporter) {
	for _, word := range words {
		if word == "--" || len(candidates) == 0 {
			return
		}
		m := longFlag.FindStringSubmatch(word)
		if m == nil || slices.ContainsFunc(candidates, func(cmd *cobra.Command) bool { return cmd.Flag(m[1]) != nil }) {
			continue
		}
		kind := "flag"
		if len(candidates) == 1 {
			kind = "flag of " + candidates[0].CommandPath() + " named"
		}
		report(line, kind, "--"+m[1])
	}
}

func (r *repository) checkVariables(p *page, report reporter) {
	for i, line := range p.lines {
		for _, name := range variable.FindAllString(line, -1) {
			if !r.variables[name] {
				report(i+1, "variable", name)
			}
		}
	}
}
