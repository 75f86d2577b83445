package raftfix

import (
	"errors"
	"fmt"
	"reflect"

	"github.com/hashicorp/raft"
)

// ErrClosed is returned by operations that the shutdown of Raft has ended.
var ErrClosed = errors.New("store is closed")

// Await waits until a future is complete or stopped is closed, because Raft never completes some
// futures when it stops. Its errors begin with what.
func Await(what string, f raft.Future, stopped <-chan struct{}) error {
	// Error also returns when this field's channel is closed, but Raft sets it only for internal futures.
	if field := reflect.Indirect(reflect.ValueOf(f)).FieldByName("ShutdownCh"); field.CanSet() {
		abandoned := make(chan struct{})
		defer close(abandoned)
		field.Set(reflect.ValueOf(abandoned))
	}
	result := make(chan error, 1)
	go func() { result <- f.Error() }()
	select {
	case err := <-result:
		if err != nil {
			return fmt.Errorf("%s: %w", what, err)
		}
		return nil
	case <-stopped:
		return fmt.Errorf("%s: %w", what, ErrClosed)
	}
}

// WasNeverStarted says whether the error means that Raft has not begun the operation
// and never will.
func WasNeverStarted(err error) bool {
	return errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrLeadershipTransferInProgress) || errors.Is(err, raft.ErrEnqueueTimeout)
}
