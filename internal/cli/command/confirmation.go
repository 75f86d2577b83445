package command

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/cli/render"
)

var errNotConfirmed = errors.New("not confirmed: nothing was done (with --yes the command does not ask)")

// Confirmation asks the user before a change that cannot be undone. It holds the
// flag --yes.
type Confirmation struct{ yes bool }

// AddFlags adds --yes.
func (c *Confirmation) AddFlags(cmd *cobra.Command) {
	cmd.Flags().BoolVarP(&c.yes, "yes", "y", false, "do not ask for confirmation")
}

// Asks reports whether Confirm will ask.
func (c *Confirmation) Asks() bool { return !c.yes }

// answerTimeout is how long a command waits for a line from a script.
const answerTimeout = time.Second

// ConfirmUnlessSilent asks the user if standard input is a terminal. A script need
// not answer: if standard input is empty or silent the command goes on, and only a
// line other than yes stops it.
func (c *Confirmation) ConfirmUnlessSilent(cmd *cobra.Command, format string, args ...any) error {
	if c.yes || render.IsTerminal(cmd.InOrStdin()) {
		return c.Confirm(cmd, format, args...)
	}
	line := readAnswer(cmd.InOrStdin())
	return conclude(cmd, line == "" || isYes(line), format, args...)
}

// ConfirmPromptly is Confirm, but it refuses a script whose standard input is silent, instead of
// waiting for it.
func (c *Confirmation) ConfirmPromptly(cmd *cobra.Command, format string, args ...any) error {
	if c.yes || render.IsTerminal(cmd.InOrStdin()) {
		return c.Confirm(cmd, format, args...)
	}
	return conclude(cmd, isYes(readAnswer(cmd.InOrStdin())), format, args...)
}

// readAnswer returns a script's first line, or "" if none arrives in time.
func readAnswer(in io.Reader) string {
	answer := make(chan string, 1)
	go func() { // a read cannot be canceled: without input this goroutine lasts as long as the process
		line, _ := bufio.NewReader(in).ReadString('\n')
		answer <- line
	}()

	select {
	case line := <-answer:
		return line
	case <-time.After(answerTimeout):
		return ""
	}
}

func isYes(line string) bool { return strings.TrimSpace(line) == "yes" }

// conclude prints what was to be confirmed, without a question.
func conclude(cmd *cobra.Command, confirmed bool, format string, args ...any) error {
	fmt.Fprintf(cmd.ErrOrStderr(), format+"\n", args...)
	if !confirmed {
		return errNotConfirmed
	}
	return nil
}

// ConfirmOnTerminal is Confirm for a command whose standard input has its data. It asks on the
// process's terminal if standard error is a terminal, and otherwise needs --yes.
func (c *Confirmation) ConfirmOnTerminal(cmd *cobra.Command, format string, args ...any) error {
	if c.yes || !render.IsTerminal(cmd.ErrOrStderr()) {
		return conclude(cmd, c.yes, format, args...)
	}
	name := "/dev/tty"
	if runtime.GOOS == "windows" {
		name = "CONIN$"
	}
	terminal, err := os.Open(name)
	if err != nil {
		return fmt.Errorf("%w: %w", errNotConfirmed, err)
	}
	defer terminal.Close()
	return c.ask(cmd, terminal, format, args...)
}

// Confirm prints on standard error what will happen, and returns an error unless the
// user types yes or has given --yes.
func (c *Confirmation) Confirm(cmd *cobra.Command, format string, args ...any) error {
	return c.ask(cmd, cmd.InOrStdin(), format, args...)
}

func (c *Confirmation) ask(cmd *cobra.Command, in io.Reader, format string, args ...any) error {
	w := cmd.ErrOrStderr()
	fmt.Fprintf(w, format+"\n", args...)
	if c.yes {
		return nil
	}
	fmt.Fprint(w, "Type yes to continue: ")
	answer := bufio.NewScanner(in)
	if answer.Scan() && answer.Text() == "yes" {
		return nil
	}
	fmt.Fprintln(w)
	return errNotConfirmed
}
