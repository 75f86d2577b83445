package server

import (
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/flagparse"
	"github.com/rollcall/rollcall/internal/demo"
	"github.com/rollcall/rollcall/internal/settings"
)

// runDemo runs rollcall dev --demo.
func runDemo(cmd *cobra.Command, s *settings.Server) error {
	if err := checkDemoSettings(cmd.Flags(), s.Node.HTTPAddr); err != nil {
		return err
	}
	listener, err := net.Listen("tcp", s.Node.HTTPAddr)
	if err != nil {
		return namePortOwner(fmt.Errorf("listen for HTTP on %s: %w; stop the process that uses it, or choose another --http-addr", s.Node.HTTPAddr, err))
	}
	defer listener.Close()
	ctx, cancel := context.WithCancel(cmd.Context())
	var tasks sync.WaitGroup
	defer tasks.Wait()
	defer cancel()
	tasks.Go(func() { slowSchedulerMonitor(ctx) })
	return runInDirectory(cmd, "", "rollcall-demo-", func(dir string) error {
		out := cmd.OutOrStdout()
		fmt.Fprintln(out, "Starting three nodes and their clients.")
		return demo.Run(ctx, demo.Config{
			Listener: listener, DataDir: dir, Version: s.Node.Version, Logger: s.Node.Logger, Insecure: s.Node.Security.Insecure,
			OnReady: func() { printDemoBanner(out, command.LocalEndpoint(listener.Addr().String()), dir) },
			OnAlert: func(text string) {
				fmt.Fprintf(out, "Alert at %s\n%s\n\n", time.Now().Format(time.TimeOnly), strings.TrimSpace(text))
			},
		})
	})
}

// checkDemoSettings refuses the settings that the demo would ignore, and an address that
// other machines can reach.
func checkDemoSettings(flags *pflag.FlagSet, httpAddr string) error {
	var unfit []string
	flags.Visit(func(f *pflag.Flag) {
		switch f.Name {
		case "demo", "config", "http-addr", "insecure", "log-level", "log-format":
			return
		}
		name := "--" + f.Name
		if source := flagparse.Source(f); source != "" {
			name += " (from " + source + ")"
		}
		unfit = append(unfit, name)
	})
	if len(unfit) > 0 {
		return exit.Usagef("--demo sets up its own nodes and takes only --http-addr, --insecure, --log-level and --log-format: remove %s", strings.Join(unfit, ", "))
	}
	if !settings.IsLoopback(httpAddr) {
		return exit.Usagef("http-addr %q: --demo needs a loopback address, such as 127.0.0.1:7700, because anybody who reaches it can kill its nodes", httpAddr)
	}
	return nil
}

func printDemoBanner(w io.Writer, endpoint, dir string) {
	printReady(w, endpoint, dir)
	fmt.Fprint(w, "There you can break and repair clients and nodes. Their alerts appear here.\n")
	fmt.Fprint(w, "In another terminal, add a process of your own:\n\n")
	fmt.Fprintf(w, "    %srollcall run --service mine --id hello -- sleep 600\n\n", environmentFor(endpoint))
}
