package service

import (
	"io"
	"regexp"

	"github.com/coreos/go-systemd/v22/journal"
)

// recordLevel finds the level at the start of a log record, as text or as JSON.
var recordLevel = regexp.MustCompile(`^(?:time=\S+ level=|\{"time":"[^"]*","level":")([A-Z]+)`)

// priorityPrefixes are those of sd-daemon(3), which the journal removes from a line.
var priorityPrefixes = map[string]string{"DEBUG": "<7>", "INFO": "<6>", "WARN": "<4>", "ERROR": "<3>"}

// WithPriorities returns a writer that tells the journal the level of each log record, so that
// `journalctl --priority` can filter them. It returns stderr itself unless that is the journal.
func WithPriorities(stderr io.Writer) io.Writer {
	if connected, _ := journal.StderrIsJournalStream(); !connected { // an error means that it is not known to be
		return stderr
	}
	return priorityWriter{stderr}
}

type priorityWriter struct{ journal io.Writer }

// Write takes one record. Text without a level is a warning or an error of the command or of a library.
func (w priorityWriter) Write(record []byte) (int, error) {
	level := "WARN"
	if match := recordLevel.FindSubmatch(record); match != nil {
		level = string(match[1])
	}
	if _, err := w.journal.Write(append([]byte(priorityPrefixes[level]), record...)); err != nil {
		return 0, err
	}
	return len(record), nil
}
