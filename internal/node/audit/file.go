package audit

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/lib/inherited"
)

var taskAudit = failing.Task{
	Name: "audit_log", Problem: "cannot write its audit log",
	Cure: "check the free space and the permissions of the file of --audit-log, or start the reader of its pipe",
}

// file appends audit records to a file. It opens the file for each record, so that a
// program such as logrotate can rename it without telling the node.
type file struct {
	path    string
	node    string
	log     *slog.Logger
	tasks   *failing.Tasks
	refused atomic.Bool // the last write has failed, and no retry is under way
}

// check returns an error if the path is wrong. A file that is only full or blocked, such as
// a named pipe without a reader, does not keep a node from starting.
func (a *file) check() error {
	result := make(chan error, 1)
	go func() { result <- a.appendRecord(nil) }() // cannot be canceled; ends with the process at the latest
	var err error
	select {
	case err = <-result:
		if !errors.Is(err, syscall.ENOSPC) && !errors.Is(err, syscall.EDQUOT) {
			return err
		}
	case <-time.After(fileTimeout):
		err = os.ErrDeadlineExceeded
	}
	a.log.Warn("the audit log does not accept records yet", "path", a.path, "error", err)
	return nil
}

// Write appends one record. A record that the file does not take goes to the node's log.
func (a *file) Write(record []byte) (int, error) {
	if err := a.appendRecord(record); err != nil {
		a.log.Error("cannot write the audit log", "error", err, "record", string(record))
		return 0, err
	}
	return len(record), nil
}

// Retry tries a file again that has refused a record, since the next one may be days away. Only a
// write shows that the file works, so it writes a record that marks the gap.
func (l *Log) Retry() {
	if a := l.file; a.refused.CompareAndSwap(true, false) {
		var record bytes.Buffer
		slog.New(slog.NewJSONHandler(&record, nil)).Warn("audit", "node", a.node, "action", "audit_resume")
		go a.appendRecord(record.Bytes()) //nolint:errcheck // it reports the error; it cannot be canceled, like that of check
	}
}

// appendRecord writes a record and reports the result, or that the file blocks.
func (a *file) appendRecord(record []byte) (err error) {
	reported := make(chan struct{})
	blocked := time.AfterFunc(fileTimeout, func() {
		defer close(reported)
		a.tasks.Report(taskAudit, fmt.Errorf("a write to %s blocks", a.path))
	})
	defer func() {
		if !blocked.Stop() {
			<-reported
		}
		a.tasks.Report(taskAudit, err)
		a.refused.Store(err != nil)
	}()
	f, err := inherited.OpenFile(a.path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(record)
	return errors.Join(err, f.Close())
}
