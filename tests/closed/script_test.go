//go:build deploy && linux

package closed_test

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	// shellToken matches a comment, an operator, or a word with its quoted parts.
	shellToken = regexp.MustCompile(`#.*|[|&;()]|(?:'[^']*'|"[^"]*"|\\.|[^\s|&;()])+`)
	// redirection matches a word that redirects, and not a placeholder such as <name>.
	redirection = regexp.MustCompile(`^\d?>|^<[^>]*$`)
	// assignment matches a variable of a shell or of a systemd unit.
	assignment = regexp.MustCompile(`^(?:Environment=)?(ROLLCALL_\w+)=(.*)`)

	unquote = strings.NewReplacer(`"`, "", `'`, "").Replace

	startingCommands = []string{"server", "dev", "agent"}
	// With one of these flags, a command exits without opening a port.
	exitingFlags = []string{"--help", "--check-config", "--test-notify", "--reload"}
)

// A script is text with command lines: a code block, a code span, a help text or a systemd unit.
type script struct {
	file string
	line int // on which the text begins
	text string
}

// ways returns the starts in a script, each with the variables that earlier lines have set.
func (s script) ways(t *testing.T) (ways []way) {
	var exported map[string]string
	var exports, pending string

	for i, line := range strings.Split(s.text, "\n") {
		start, continues := strings.CutSuffix(line, `\`)
		pending += start
		if continues {
			continue
		}

		for _, words := range splitCommands(strings.TrimPrefix(strings.TrimSpace(pending), "$ ")) {
			source := fmt.Sprint(s.file, ":", s.line+i)
			text := exports + strings.Join(words, " ")
			env := merged(exported, assignments(words))

			switch {
			case words[0] == "export" || strings.HasPrefix(words[0], "Environment="):
				exported = env
				exports = text + "\n"
			case hasWords(words, "docker", "run"):
				ways = append(ways, waysOfDockerRun(t, source, words)...)
			case hasWords(words, "helm", "install") || hasWords(words, "helm", "upgrade"):
				ways = append(ways, waysOfHelmCommand(t, source, words, s.text)...)
			default:
				if args := programArgs(words); isStart(args) {
					ways = append(ways, way{source: source, text: text, args: args, env: env})
				}
			}
		}
		pending = ""
	}
	return ways
}

// splitCommands splits a line at the shell's operators, and each command into words. It drops
// comments, quotes and redirections.
func splitCommands(line string) (commands [][]string) {
	var words []string
	redirected := false

	for _, token := range append(shellToken.FindAllString(line, -1), ";") {
		switch {
		case strings.ContainsAny(token[:1], "#|&;()"):
			if len(words) > 0 {
				commands = append(commands, words)
			}
			words = nil
			redirected = false
		case redirected || redirection.MatchString(token):
			redirected = true
		default:
			words = append(words, unquote(token))
		}
	}
	return commands
}

func assignments(words []string) map[string]string {
	env := make(map[string]string)
	for _, word := range words {
		if m := assignment.FindStringSubmatch(word); m != nil {
			env[m[1]] = m[2]
		}
	}
	return env
}

func hasWords(words []string, first, second string) bool {
	i := slices.Index(words, first)
	return i >= 0 && i+1 < len(words) && words[i+1] == second
}

// programArgs returns the words after the program, whatever precedes it: sudo, go run or ExecStart=.
func programArgs(words []string) []string {
	for i, word := range words[:len(words)-1] {
		if path.Base(word) == "rollcall" && slices.Contains(startingCommands, words[i+1]) {
			return words[i+1:]
		}
	}
	return nil
}

// isStart reports whether arguments start a node or an agent. These commands take only flags, so
// another word shows that the line is prose.
func isStart(args []string) bool {
	if len(args) == 0 || !slices.Contains(startingCommands, args[0]) {
		return false
	}
	if len(args) > 1 && !strings.ContainsAny(args[1][:1], "-$") {
		return false
	}
	return !slices.ContainsFunc(args, func(arg string) bool { return slices.Contains(exitingFlags, arg) })
}

func TestScriptsYieldTheirStarts(t *testing.T) {
	for text, want := range map[string]string{
		"$ go run ./cmd/rollcall dev --demo # a comment":                "rollcall dev --demo",
		"sudo -u rollcall rollcall server \\\n --join 'a,b' 2> log &":   "rollcall server --join a,b",
		"export ROLLCALL_JOIN=a\nls; ROLLCALL_EDGE=1 rollcall server":   "ROLLCALL_EDGE=1 ROLLCALL_JOIN=a rollcall server",
		"Environment=ROLLCALL_JOIN=a\nExecStart=/bin/rollcall agent":    "ROLLCALL_JOIN=a rollcall agent",
		"docker run -d -e ROLLCALL_JOIN=a --name rollcall rollcall:1":   "ROLLCALL_JOIN=a ROLLCALL_RAFT_ADDR=:7701 rollcall server",
		"docker run --rm example.com/rollcall agent --consul-addr :850": "rollcall agent --consul-addr :850",
	} {
		got := script{text: text}.ways(t)
		if len(got) != 1 || !strings.HasSuffix(got[0].String(), want) {
			t.Errorf("%q: got %v, want one way that ends in %q", text, got, want)
		}
	}
}
