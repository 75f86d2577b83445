//go:build deploy && linux

package closed_test

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/cli"
)

var (
	codeBlock = regexp.MustCompile("(?ms)^ *```(\\w*)\n(.*?)^ *```")
	codeSpan  = regexp.MustCompile("`([^`]+)`")
	// listenFlags matches a span such as `--dns-addr :8600`, which a page tells the reader to add.
	listenFlags = regexp.MustCompile(`^--[a-z-]+ .*--\w+-addr[ =]\S|^--\w+-addr[ =]\S`)

	commandTree = sync.OnceValue(func() *cobra.Command { return cli.NewRoot("") })
)

// waysOfManual reads every page. The changelog is left out, because it quotes earlier releases.
func waysOfManual(t *testing.T) (ways []way) {
	for _, file := range findFiles(t, `\.md$`) {
		if file != "CHANGELOG.md" {
			ways = append(ways, waysOfPage(t, file)...)
		}
	}
	return ways
}

func waysOfPage(t *testing.T, file string) (ways []way) {
	page := readFile(t, file)
	for _, at := range codeBlock.FindAllStringSubmatchIndex(page, -1) {
		block := script{file: file, line: lineAt(page, at[4]), text: page[at[4]:at[5]]}

		switch page[at[2]:at[3]] {
		case "yaml", "yml":
			ways = append(ways, waysOfYAML(t, fmt.Sprint(file, ":", block.line), block.text)...)
		default:
			ways = append(ways, block.ways(t)...)
		}
	}

	prose := codeBlock.ReplaceAllStringFunc(page, func(block string) string {
		return strings.Repeat("\n", strings.Count(block, "\n"))
	})
	for _, at := range codeSpan.FindAllStringSubmatchIndex(prose, -1) {
		span := script{file: file, line: lineAt(prose, at[2]), text: strings.ReplaceAll(prose[at[2]:at[3]], "\n", " ")}

		if listenFlags.MatchString(span.text) {
			ways = append(ways, waysOfFlags(t, span)...)
		} else {
			ways = append(ways, span.ways(t)...)
		}
	}
	return ways
}

func lineAt(text string, offset int) int { return 1 + strings.Count(text[:offset], "\n") }

// waysOfFlags adds flags to each command that has all of them, and to a secured node.
func waysOfFlags(t *testing.T, span script) (ways []way) {
	flags := strings.Fields(span.text)
	for _, base := range []string{"server", "server --secret-file cluster.secret --dns-namespaces default", "agent"} {
		args := strings.Fields(base)
		isUnknown := func(word string) bool {
			name, isFlag := strings.CutPrefix(word, "--")
			name, _, _ = strings.Cut(name, "=")
			return isFlag && !hasFlag(args[0], name)
		}

		if !slices.ContainsFunc(flags, isUnknown) {
			ways = append(ways, way{source: fmt.Sprint(span.file, ":", span.line), text: span.text, args: append(args, flags...)})
		}
	}

	if len(ways) == 0 {
		t.Errorf("%s:%d: got %q, want flags of server or agent", span.file, span.line, span.text)
	}
	return ways
}

func hasFlag(command, name string) bool {
	cmd, _, err := commandTree().Find([]string{command})
	return err == nil && cmd.Flag(name) != nil
}

// waysOfYAML tells by its keys what a block of YAML configures. Most of the others are for proxies.
func waysOfYAML(t *testing.T, source, text string) []way {
	var parsed any
	decodeYAML(t, source, text, &parsed)
	top, _ := parsed.(map[string]any)
	if len(top) == 0 {
		return nil
	}

	var chartValues map[string]any
	decodeYAML(t, chart, readFile(t, chart+"/values.yaml"), &chartValues)

	keys := slices.Collect(maps.Keys(top))
	isSetting := func(key string) bool { return hasFlag("server", strings.ReplaceAll(key, "_", "-")) }
	isChartValue := func(key string) bool { return chartValues[key] != nil }
	_, isComposeFile := top["services"].(map[string]any)

	switch {
	case isComposeFile:
		return waysOfComposeText(t, source, text)
	case top["services"] != nil || top["checks"] != nil:
		w := wayOfFile(source, text, "agent", "--services")
		if tokenFile.MatchString(text) {
			w.args = append(w.args, "--secrets-dir", "secrets")
		}
		return []way{w}
	case slices.ContainsFunc(keys, isSetting):
		return []way{wayOfFile(source, text, "server", "--config")}
	case slices.ContainsFunc(keys, isChartValue):
		return waysOfChart(t, source, text)
	default:
		return waysOfManifests(t, source, text, text)
	}
}

// wayOfFile starts a command with the flag that names a file.
func wayOfFile(source, text, command, flag string) way {
	const file = "documented.yaml"
	return way{source: source, text: text, args: []string{command, flag, file}, files: map[string]string{file: text}}
}

// waysOfHelp reads the descriptions and examples of all commands and help topics.
func waysOfHelp(t *testing.T) (ways []way) {
	commands := []*cobra.Command{commandTree()}
	for i := 0; i < len(commands); i++ {
		cmd := commands[i]
		commands = append(commands, cmd.Commands()...)

		help := script{file: cmd.CommandPath() + " --help", line: 1, text: cmd.Long + "\n" + cmd.Example}
		ways = append(ways, help.ways(t)...)
	}
	return ways
}
