package clientsdk

import (
	"context"
	"errors"
	"fmt"
)

// ServeInbox also runs [Client.Inbox] for the instance's lease, until the last request has finished. If
// the inbox is refused, Serve fails.
func ServeInbox(config InboxConfig, handler func(context.Context, Received) error) ServeOption {
	return func(s *serving) {
		s.readMail = func(ctx context.Context) error { return s.client.Inbox(ctx, s.lease, config, handler) }
	}
}

// startInbox starts the inbox of ServeInbox, if there is one. failed gets its error, unless that is
// the end of the lease. stop ends it, and waits for its handlers as long as for requests.
func (s *serving) startInbox(ctx context.Context) (failed <-chan error, stop func(abort context.Context)) {
	if s.readMail == nil {
		return nil, func(context.Context) {}
	}

	ctx, cancel := context.WithCancel(ctx)
	failure := make(chan error, 1)
	ended := make(chan struct{})
	go func() {
		defer close(ended)

		err := s.readMail(ctx)
		_, lost := errors.AsType[*LostError](err)
		if !lost && !errors.Is(err, ErrClosed) && s.lease.ctx.Err() == nil {
			failure <- fmt.Errorf("read the instance's mail: %w", err)
		}
	}()

	return failure, func(abort context.Context) {
		cancel()

		abort, cancelWait := context.WithTimeout(abort, s.shutdownTimeout)
		defer cancelWait()
		select {
		case <-ended:
		case <-abort.Done():
		}
	}
}
