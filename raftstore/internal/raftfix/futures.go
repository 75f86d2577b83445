package raftfix

import (
	"errors"
	"fmt"
	"reflect"

	"github.com/hashicorp/raft"
)

// ErrClosed is returned by operations that the shutdown of Raft has ended.
var ErrClosed = errors.New("store is closed")

// Result waits until a future is complete or stopped is closed, because Raft never completes some
// futures when it stops.
func Result(f raft.Future, stopped chan struct{}) error {
	// Error also returns when this field's channel is closed, but Raft sets it only for internal futures.
	// A future without the field has failed already.
	if field := reflect.Indirect(reflect.ValueOf(f)).FieldByName("ShutdownCh"); field.CanSet() {
		field.Set(reflect.ValueOf(stopped))
	}
	err := f.Error()
	if errors.Is(err, raft.ErrRaftShutdown) {
		return fmt.Errorf("%w: %w", ErrClosed, err)
	}
	return err
}

// Await is Result with errors that begin with what.
func Await(what string, f raft.Future, stopped chan struct{}) error {
	if err := Result(f, stopped); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}

// WasNeverStarted says whether the error means that Raft has not begun the operation
// and never will.
func WasNeverStarted(err error) bool {
	return errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrLeadershipTransferInProgress) || errors.Is(err, raft.ErrEnqueueTimeout)
}
