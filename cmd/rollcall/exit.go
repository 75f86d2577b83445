package main

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
)

// Exit codes. Scripts rely on them; docs/reference/cli.md lists them.
const (
	exitDone     = 0
	exitFailed   = 1
	exitUsage    = 2
	exitNotAlive = 3
	exitNoQuorum = 4
)

// exitError is an error with an exit code. If err is nil, the command exits with
// the code and prints no message.
type exitError struct {
	code int
	err  error
}

func (e *exitError) Error() string {
	if e.err == nil {
		return fmt.Sprintf("exit code %d", e.code)
	}
	return e.err.Error()
}

func (e *exitError) Unwrap() error { return e.err }

// usageErrorf returns an error for a wrong command line or setting.
func usageErrorf(format string, args ...any) error {
	return &exitError{exitUsage, fmt.Errorf(format, args...)}
}

// notAliveErrorf returns an error for an id that is not alive.
func notAliveErrorf(format string, args ...any) error {
	return &exitError{exitNotAlive, fmt.Errorf(format, args...)}
}

// reportError prints err, unless it is only an exit code, and returns the exit
// code of the process.
func reportError(w io.Writer, err error) int {
	var exit *exitError
	if err != nil && (!errors.As(err, &exit) || exit.err != nil) {
		fmt.Fprintln(w, "rollcall:", hideCredentials(errorText(err)))
		if clientsdk.IsUnreachable(err) && explainRefusal(err) == nil { // errors of TLS have their advice
			fmt.Fprintln(w, "Is a node running? Start one here with rollcall dev, or name the endpoints of a cluster with --addr or ROLLCALL_ADDR.")
		}
		if answer, ok := errors.AsType[*clientsdk.StatusError](err); ok {
			fmt.Fprintf(w, "A proxy answered, not a node: %s.\n", adviceForProxy(answer.Status))
		}
	}
	return exitCode(err)
}

// askNodes is the advice where a proxy keeps something from a command.
const askNodes = "name the nodes themselves with --addr, such as http://NODE:7700"

// adviceForProxy returns what to do about an error status that no node sent.
func adviceForProxy(status int) string {
	switch status {
	case http.StatusUnauthorized:
		return "set ROLLCALL_TOKEN to the token that it asks for"
	case http.StatusForbidden, http.StatusNotFound, http.StatusMethodNotAllowed:
		return "it does not let this request through, so " + askNodes
	default:
		return "check whether it reaches the nodes, or " + askNodes
	}
}

// errorText returns the text of an error. The text for a lease that has ended
// leaves out the epoch, because the user may never have seen it.
func errorText(err error) string {
	problem, ok := errors.AsType[*wire.Problem](err)
	if ok && problem.Code == wire.CodeLeaseEnded && problem.Certificate != nil {
		return endedText(problem.Certificate.ID, problem.Certificate.Cause)
	}
	return err.Error()
}

func endedText(id, cause string) string {
	return fmt.Sprintf("%s is not alive (%s); rollcall why %s says more", id, cause, id)
}

func exitCode(err error) int {
	var (
		exit    *exitError
		problem *wire.Problem
	)
	switch {
	case err == nil:
		return exitDone
	case errors.As(err, &exit):
		return exit.code
	case errors.As(err, &problem) && problem.Code == wire.CodeNoLeader:
		return exitNoQuorum
	case problem != nil && problem.Code == wire.CodeInvalidRequest && problem.Reason != wire.ReasonPlainText:
		return exitUsage
	case problem != nil && (problem.Status == http.StatusNotFound || problem.Code == wire.CodeLeaseEnded):
		return exitNotAlive
	default:
		return exitFailed
	}
}

// refusalToFailure turns invalid_request, which is exit code 2 (wrong usage),
// into exit code 1. A node refuses some cluster commands because of the state
// of the cluster; the same command may succeed later, so its usage is not wrong.
// For the same reason the message has the detail only, not the code.
func refusalToFailure(err error) error {
	if problem, ok := errors.AsType[*wire.Problem](err); ok && problem.Code == wire.CodeInvalidRequest && problem.Reason != wire.ReasonPlainText {
		return &exitError{exitFailed, errors.New(problem.Detail)}
	}
	return err
}

// requireArgs returns a check that a command has minArgs to maxArgs arguments.
// The error shows usage, such as "ID [SERVICE]".
func requireArgs(minArgs, maxArgs int, usage string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) >= minArgs && len(args) <= maxArgs {
			return nil
		}
		want := "no argument"
		if usage != "" {
			want = usage
		}
		return usageErrorf("%s wants %s, got %s; see %s --help", commandName(cmd), want, formatCount(uint64(len(args)), "argument"), cmd.CommandPath())
	}
}

// commandName returns the path of a command without "rollcall", such as
// "mailbox ack": every error message begins with "rollcall:" already.
func commandName(cmd *cobra.Command) string {
	return strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
}

// requireSubcommand makes cmd a parent that does nothing by itself: without a
// subcommand it prints its help. Wrong flags of cmd and of all commands below it
// become usage errors.
func requireSubcommand(cmd *cobra.Command) {
	cmd.SetFlagErrorFunc(func(at *cobra.Command, err error) error {
		return usageErrorf("%w; see %s --help", err, at.CommandPath())
	})
	cmd.Args = cobra.ArbitraryArgs
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			return unknownCommandError(cmd, args[0])
		}
		cmd.SetOut(cmd.ErrOrStderr())
		_ = cmd.Help()
		return &exitError{code: exitUsage}
	}
}

func unknownCommandError(cmd *cobra.Command, name string) error {
	cmd.SuggestionsMinimumDistance = 2
	if near := cmd.SuggestionsFor(name); len(near) > 0 {
		return usageErrorf("unknown command %q: did you mean %s?", name, strings.Join(near, " or "))
	}
	return usageErrorf("unknown command %q; see %s --help", name, cmd.CommandPath())
}
