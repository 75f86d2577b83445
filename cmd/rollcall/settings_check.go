package main

import (
	"cmp"
	"errors"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rollcall/rollcall/internal/node"
	"github.com/rollcall/rollcall/internal/secret"
)

// checkConfig checks the settings of a server and prints those in force, each with the
// place where it was set. It opens no port and writes no file.
func checkConfig(cmd *cobra.Command, s *nodeSettings) error {
	log, err := s.newLogger(cmd.ErrOrStderr())
	if err != nil {
		return err
	}
	if err := printSettings(cmd.OutOrStdout(), cmd.Flags()); err != nil {
		return err
	}
	s.node.Logger = log
	s.warnOfIgnoredSettings(cmd.Flags(), cmd.ErrOrStderr())
	if err := errors.Join(node.CheckConfig(s.nodeConfig()), checkDebugAddr(s.debugAddr)); err != nil {
		return &exitError{exitUsage, err}
	}
	return nil
}

func printSettings(w io.Writer, flags *pflag.FlagSet) error {
	t := newTable(w, "SETTING", "VALUE", "FROM")
	flags.VisitAll(func(f *pflag.Flag) {
		if isSetting(f.Name) {
			value := f.Value.String()
			if strings.Contains(value, secret.Prefix) { // given by mistake instead of its file
				value = "(a secret)"
			}
			t.addRow(f.Name, value, settingSource(f))
		}
	})
	return t.print()
}

// settingSource names the variable or the line of the file that set a flag.
func settingSource(f *pflag.Flag) string {
	if !f.Changed {
		return "default"
	}
	var source string
	if places := f.Annotations[sourceAnnotation]; len(places) > 0 {
		source = places[0]
	}
	return cmp.Or(source, "--"+f.Name)
}
