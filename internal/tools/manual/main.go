// Command manual writes the man pages and shell completions of a release. It is not a
// subcommand of rollcall, whose binary would then contain a Markdown renderer.
//
// Usage: manual DIR VERSION UNIXTIME
package main

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
	"github.com/spf13/pflag"

	"github.com/rollcall/rollcall/internal/cli"
)

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: manual DIR VERSION UNIXTIME")
	}
	seconds, err := strconv.ParseInt(os.Args[3], 10, 64)
	if err == nil {
		err = writeManual(os.Args[1], os.Args[2], time.Unix(seconds, 0).UTC())
	}
	if err != nil {
		log.Fatal(err)
	}
}

// writeManual fills dir/man and dir/completions. Their content depends only on the arguments.
func writeManual(dir, version string, date time.Time) error {
	man, completions := filepath.Join(dir, "man"), filepath.Join(dir, "completions")
	if err := errors.Join(os.MkdirAll(man, 0o755), os.MkdirAll(completions, 0o755)); err != nil {
		return err
	}
	root := cli.NewRoot(version)
	root.InitDefaultCompletionCmd()
	return errors.Join(
		root.GenBashCompletionFileV2(filepath.Join(completions, "rollcall.bash"), true),
		root.GenZshCompletionFile(filepath.Join(completions, "_rollcall")),
		root.GenFishCompletionFile(filepath.Join(completions, "rollcall.fish"), true),
		root.GenPowerShellCompletionFileWithDesc(filepath.Join(completions, "rollcall.ps1")),
		writePages(man, root, doc.GenManHeader{Section: "1", Date: &date, Source: "rollcall " + version, Manual: "rollcall manual"}),
	)
}

// flagParagraph matches a flag, which package doc runs together with its help. The macro .TP indents the help.
var flagParagraph = regexp.MustCompile(`(?m)^(?:\.PP\n)?(\\fB-.*)\n\t`)

// writePages writes the compressed pages of cmd and its subcommands.
func writePages(dir string, cmd *cobra.Command, header doc.GenManHeader) error {
	for _, sub := range cmd.Commands() {
		if !sub.IsAvailableCommand() {
			continue
		}
		if err := writePages(dir, sub, header); err != nil {
			return err
		}
	}
	prepareHelp(cmd)
	var page, compressed bytes.Buffer
	if err := doc.GenMan(cmd, &header, &page); err != nil {
		return fmt.Errorf("%s: %w", cmd.CommandPath(), err)
	}
	compressor := gzip.NewWriter(&compressed)
	_, err := compressor.Write(flagParagraph.ReplaceAll(page.Bytes(), []byte(".TP\n$1\n\\&")))
	if err = errors.Join(err, compressor.Close()); err != nil {
		return err
	}
	name := strings.ReplaceAll(cmd.CommandPath(), " ", "-") + ".1.gz"
	return os.WriteFile(filepath.Join(dir, name), compressed.Bytes(), 0o644)
}

// prepareHelp makes the help of cmd fit for package doc, which reads it as Markdown.
func prepareHelp(cmd *cobra.Command) {
	cmd.DisableAutoGenTag = true
	cmd.Long = escapeMarkdown(cmd.Long)
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		f.Usage = escapeMarkdown(f.Usage)
		if f.Name == "node-id" && cmd.Name() == "server" {
			f.DefValue = "HOSTNAME" // instead of the name of the machine that builds the release
		}
	})
}

var markup = regexp.MustCompile("[\\\\`*_<>\\[\\]&~]")

// escapeMarkdown keeps a text such as web-* as it is. Indented lines are code, and need no escapes.
func escapeMarkdown(text string) string {
	var escaped strings.Builder
	for line := range strings.Lines(text) {
		if !strings.HasPrefix(line, "\t") {
			line = markup.ReplaceAllString(line, `\$0`)
		}
		escaped.WriteString(line)
	}
	return escaped.String()
}
