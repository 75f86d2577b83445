package command

import (
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
)

// completionTimeout is how long the shell waits for names at most. Without an answer it
// offers none.
const completionTimeout = time.Second

// flagValues are the values that the shell offers after a flag, by its name.
var flagValues = map[string][]string{
	"output":      {"table", "wide", "json"},
	"consistency": {"local", "leader", "linearizable"},
	"state":       {"alive", "draining", "held"},
	"view":        {wire.ViewLeases, wire.ViewOwners, wire.ViewCount},
	"log-level":   {"debug", "info", "warn", "error"},
	"log-format":  {"text", "json"},
	"role":        wire.Roles(),
	"expires":     {"24h", "30d", "90d", "365d", "never"},
	"secret-mode": {"permit", "prefer", "require"},
}

// addCompletions makes the shell offer ids, services and the values of flags, for a command
// and all below it.
func addCompletions(cmd *cobra.Command) {
	_, args, _ := strings.Cut(cmd.Use, " ")
	switch {
	case cmd.ValidArgsFunction != nil:
	case strings.HasPrefix(args, "ID"): // also ID|NAME
		cmd.ValidArgsFunction = CompleteFirst(completeIDs)
	case strings.HasPrefix(args, "[SERVICE]"):
		cmd.ValidArgsFunction = CompleteFirst(completeServices)
	default:
		cmd.ValidArgsFunction = cobra.NoFileCompletions
	}
	for name, values := range flagValues {
		if cmd.Flags().Lookup(name) != nil {
			_ = cmd.RegisterFlagCompletionFunc(name, cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp)) // fails for unknown flags only
		}
	}
	if cmd.Flags().Lookup("service") != nil {
		_ = cmd.RegisterFlagCompletionFunc("service", CompleteFirst(completeServices))
	}
	for _, sub := range cmd.Commands() {
		addCompletions(sub)
	}
}

// CompleteFirst offers names for the first argument, and nothing for further ones.
func CompleteFirst(names func(r *Client, cmd *cobra.Command, begin string) []string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, begin string) ([]string, cobra.ShellCompDirective) {
		const noFiles = cobra.ShellCompDirectiveNoFileComp
		if len(args) > 0 {
			return nil, noFiles
		}
		config := clientsdk.ConfigFromEnv()
		if cmd.Flags().Changed("addr") {
			config.Endpoints, _ = cmd.Flags().GetStringSlice("addr")
		}
		if f := cmd.Flags().Lookup("ns"); f != nil && f.Changed {
			config.Namespace = f.Value.String()
		} else if config.Namespace == "" {
			config.WrapTransport = new(namespaceChoice).wrap
		}
		if f := cmd.Flags().Lookup("cacert"); f != nil && f.Changed {
			config.CACert = f.Value.String()
		}
		if f := cmd.Flags().Lookup("token-file"); f != nil && f.Changed {
			config.Token, config.TokenFile = "", f.Value.String()
		}
		config.RequestTimeout, config.Retry = completionTimeout, clientsdk.Retry{Tries: 1}
		r, err := NewClient(config)
		if err != nil {
			return nil, noFiles
		}
		defer r.Close()
		return names(r, cmd, begin), noFiles
	}
}

func completeIDs(r *Client, cmd *cobra.Command, begin string) (ids []string) {
	query := url.Values{"prefix": {begin}, "limit": {"100"}}
	page, _, err := RequestJSON[wire.AlivePage](cmd.Context(), r, Request{Path: wire.PathAlive, Query: query})
	if err != nil {
		return nil
	}
	for i := range page.Alive {
		ids = append(ids, page.Alive[i].ID+"\t"+page.Alive[i].Service)
	}
	return ids
}

func completeServices(r *Client, cmd *cobra.Command, begin string) (names []string) {
	page, _, err := RequestJSON[wire.ServicesPage](cmd.Context(), r, Request{Path: wire.PathServices})
	if err != nil {
		return nil
	}
	for _, s := range page.Services {
		if s.Service != "" && strings.HasPrefix(s.Service, begin) {
			names = append(names, s.Service)
		}
	}
	return names
}

// CompleteLocks returns the names of the locks that are in use, for [CompleteFirst].
func CompleteLocks(r *Client, cmd *cobra.Command, begin string) (names []string) {
	page, _, err := RequestJSON[wire.LocksPage](cmd.Context(), r, Request{Path: wire.PathLocks})
	if err != nil {
		return nil
	}
	for _, l := range page.Locks {
		if l.LockName != "" && strings.HasPrefix(l.LockName, begin) {
			names = append(names, l.LockName)
		} else if strings.HasPrefix(l.Name, begin) {
			names = append(names, l.Name)
		}
	}
	return names
}
