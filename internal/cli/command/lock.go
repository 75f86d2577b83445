package command

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"unicode"

	"github.com/rollcall/rollcall/api/wire"
)

// LockOf returns the lock for which an id may contend, as the leader has it. The lock is empty
// if the id has no colon, and with an error.
func (r *Client) LockOf(ctx context.Context, id string) (wire.Lock, error) {
	colon := strings.LastIndexByte(id, ':')
	if colon < 1 {
		return wire.Lock{}, nil
	}
	query := url.Values{"consistency": {"leader"}, "limit": {strconv.Itoa(wire.MaxLimit)}}
	lock, _, err := RequestJSON[wire.Lock](ctx, r, Request{Path: wire.PathLocks + "/" + url.PathEscape(id[:colon]), Query: query})
	if err != nil {
		return wire.Lock{}, err
	}
	return *lock, nil
}

// HintAtLock adds advice to an error that says that an id is unknown, if the id is the name of
// a lock in use. It returns other errors unchanged.
func (r *Client) HintAtLock(ctx context.Context, id string, err error) error {
	if !errors.Is(err, wire.CodeLeaseNotFound) {
		return err
	}
	lock, failed := r.LockState(ctx, id)
	if failed != nil || lock.Version == 0 {
		return err
	}
	return fmt.Errorf("%w; %s is a lock, and rollcall locks %s%s lists the ids of its holders and waiters", err, id, ShellWord(id), NSFlag(lock.NS))
}

// LockCell returns the cell of a table that identifies a lock. Every command takes the name in place of the key. But
// a space would shift the columns for a script, and a star is no part of a silence, so for such a name it returns
// the key, and appends a hint.
func LockCell(key, name string, hints []string) (cell string, _ []string) {
	switch {
	case name == "":
		return key, hints
	case strings.ContainsFunc(name, unicode.IsSpace), strings.Contains(name, "*"):
		return key, append(hints, fmt.Sprintf("%s is the lock %q", key, name))
	}
	return name, hints
}

// NSFlag returns the flag that a suggested command needs for a namespace, after a space.
func NSFlag(ns string) string {
	if ns == "" || ns == wire.DefaultNS {
		return ""
	}
	return " --ns " + ns
}
