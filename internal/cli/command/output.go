package command

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/flagparse"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// Output is the flag --output: a table, a wide table that also has epochs,
// revisions and offsets, or the JSON body that the HTTP endpoint returned.
type Output struct {
	format string

	// OffersCSV is set before AddFlags by commands that also print CSV.
	OffersCSV bool
}

// AddFlags adds --output, which ROLLCALL_OUTPUT and --json also set.
func (o *Output) AddFlags(cmd *cobra.Command) {
	cmd.Flags().StringVarP(&o.format, "output", "o", "table", "output format: table, wide (adds epochs, revisions and offsets) or json (the HTTP response body) (ROLLCALL_OUTPUT)")
	addJSONFlag(cmd)
	AddPreRun(cmd, func(cmd *cobra.Command) error {
		if asJSON, _ := cmd.Flags().GetBool(jsonFlag); asJSON {
			if cmd.Flags().Changed("output") && !o.WantsJSON() {
				return exit.Usagef("--json and --output %s exclude each other", o.format)
			}
			return cmd.Flags().Set("output", "json")
		}

		if err := flagparse.ApplyEnvironment(cmd.Flags(), "output"); err != nil {
			return err
		}
		if formats := o.Formats(); !slices.Contains(formats, o.format) {
			last := len(formats) - 1
			return exit.Usagef("output %q: want %s or %s", o.format, strings.Join(formats[:last], ", "), formats[last])
		}
		return nil
	})
}

// Formats returns the formats that the command prints.
func (o *Output) Formats() []string {
	formats := []string{"table", "wide", "json"}
	if o.OffersCSV {
		formats = append(formats, "csv")
	}
	return formats
}

// WantsCSV reports whether the format is csv.
func (o *Output) WantsCSV() bool { return o.format == "csv" }

// WantsJSON reports whether the format is json.
func (o *Output) WantsJSON() bool { return o.format == "json" }

// WantsWide reports whether the format is wide.
func (o *Output) WantsWide() bool { return o.format == "wide" }

// IfWide formats a part of a sentence that only -o wide prints.
func (o *Output) IfWide(format string, args ...any) string {
	return render.IfWide(o.WantsWide(), format, args...)
}

// Print prints result with -o json, and otherwise calls text. A result of type []byte is a
// response body, and is printed unchanged.
func (o *Output) Print(w io.Writer, result any, text func(w io.Writer, wide bool) error) error {
	if !o.WantsJSON() {
		return text(w, o.WantsWide())
	}
	if body, ok := result.([]byte); ok {
		return render.PrintText(w, append(bytes.TrimSpace(body), '\n'))
	}
	return render.PrintJSON(w, result)
}

// Printf is Print with a sentence as the text.
func (o *Output) Printf(w io.Writer, result any, format string, args ...any) error {
	return o.Print(w, result, func(w io.Writer, _ bool) error { return render.PrintText(w, fmt.Appendf(nil, format, args...)) })
}

// impatientWriter gives up writes that take longer than maxWriteWait. Standard error may be a
// pipe that nobody reads, and a program that only reports there must go on.
type impatientWriter struct {
	w    io.Writer
	busy chan struct{} // holds a token while a write is under way
}

const maxWriteWait = 200 * time.Millisecond

// NewImpatientWriter returns a writer that drops what w does not accept in time.
func NewImpatientWriter(w io.Writer) io.Writer {
	return &impatientWriter{w, make(chan struct{}, 1)}
}

// Write returns success, also for text that it gives up.
func (i *impatientWriter) Write(text []byte) (int, error) {
	timer := time.NewTimer(maxWriteWait)
	defer timer.Stop()
	select {
	case i.busy <- struct{}{}:
	case <-timer.C:
		return len(text), nil
	}
	written := make(chan struct{})
	go func(text []byte) { // ends when the pipe is read or closed, at the latest with the process
		defer close(written)
		_, _ = i.w.Write(text)
		<-i.busy
	}(bytes.Clone(text))
	select {
	case <-written:
	case <-timer.C:
	}
	return len(text), nil
}

// errWriter is standard output that remembers its first error, because most
// commands print in pieces and do not check each. After an error it writes
// nothing more, so that the output has no gaps. It is safe for concurrent use.
type errWriter struct {
	w io.Writer

	mu  sync.Mutex // protects err, and keeps concurrent writes apart
	err error      // the first error; it stays
}

// Unwrap returns the real standard output, which may be a terminal.
func (p *errWriter) Unwrap() io.Writer { return p.w }

func (p *errWriter) Write(b []byte) (n int, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err == nil {
		n, p.err = p.w.Write(b)
	}
	return n, p.err
}

// withWriteError returns the error that a command ends with, given the error err
// of the command itself. If the answer could not be printed, the command failed,
// unless it has failed for another reason. A reader that closes the pipe, as head
// does, has read enough: then the exit code is 1 and there is no message.
func (p *errWriter) withWriteError(err error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	code := exit.Code(err)
	answered := code == exit.Done || code == exit.NotAlive
	switch {
	case p.err == nil, !answered && !errors.Is(err, p.err):
		return err
	case errors.Is(p.err, syscall.EPIPE):
		return &exit.Error{Code: exit.Failed}
	default:
		return exit.WithCode(exit.Failed, fmt.Errorf("print: %w", p.err))
	}
}
