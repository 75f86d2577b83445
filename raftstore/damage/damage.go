// Package damage describes the files of a data directory that cannot be trusted, and what an operator
// can do about them.
package damage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// Error names a file that cannot be trusted. The file is left unchanged.
type Error struct {
	Path    string // of the file
	Problem string
	Remedy  string
	Err     error // the cause, may be nil
}

func (e *Error) Error() string {
	if e.Err != nil {
		return fmt.Sprintf("%s: %s: %v; %s", e.Path, e.Problem, e.Err, e.Remedy)
	}
	return fmt.Sprintf("%s: %s; %s", e.Path, e.Problem, e.Remedy)
}

func (e *Error) Unwrap() error { return e.Err }

// remedyRejoin is the remedy that works for every loss of one node's disk.
const remedyRejoin = "put the file back as it was, or move the whole data directory away and start with an empty one: " +
	"the node then joins the cluster as a new member and copies the data from the others (a cluster of one needs its backup)"

// New returns an *Error with the usual remedy.
func New(path, problem string, cause error) error {
	return &Error{Path: path, Problem: problem, Remedy: remedyRejoin, Err: cause}
}

// InFile returns an *Error for a file in a directory, unless err names a file already.
func InFile(dir, name string, err error) error {
	if e, ok := errors.AsType[*Error](err); ok && e.Path != "" {
		return err
	}
	return New(filepath.Join(dir, name), "damaged", err)
}

// CheckPresent refuses a file that is missing or empty. bbolt would take an empty file for a new
// database.
func CheckPresent(path string) error {
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return New(path, "missing, although other files of the node exist", nil)
	case err != nil:
		return err
	case !info.IsDir() && info.Size() == 0:
		return New(path, "the file is empty", nil)
	}
	return nil
}
