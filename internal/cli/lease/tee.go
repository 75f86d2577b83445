package lease

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

const (
	// tailSize exceeds what the cluster keeps, so that it can redact a token at the cut.
	tailSize = wire.MaxRunOutput + 512
	// drainTimeout is how long a process that CMD has left behind can delay the report.
	drainTimeout = time.Second
	// maxPipeSize is the most that a pipe holds on Linux, so that one read empties it.
	maxPipeSize = 1 << 20
)

// tee passes the output of CMD on, and keeps its end. It does nothing unless it is opened.
type tee struct {
	stdout, stderr *os.File // for CMD
	pipes          []*teePipe

	mu   sync.Mutex // protects tail and err
	tail []byte
	err  error // of a failed write
}

type teePipe struct {
	r, w    *os.File
	drained chan struct{} // closed when CMD's own output has been passed on
	done    chan struct{} // closed when the pipe no longer needs this process
}

// open replaces stdout and stderr with pipes: with one if they are the same file, to keep the order.
func (t *tee) open() (err error) {
	out, _ := t.stdout.Stat() // SameFile is false for nil
	errOut, _ := t.stderr.Stat()
	if t.stdout, err = t.pipeTo(t.stdout); err != nil || os.SameFile(out, errOut) {
		t.stderr = t.stdout
		return err
	}
	t.stderr, err = t.pipeTo(t.stderr)
	return err
}

func (t *tee) pipeTo(dst *os.File) (*os.File, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	p := &teePipe{r, w, make(chan struct{}), make(chan struct{})}
	t.pipes = append(t.pipes, p)
	go t.forward(p, dst)
	return w, nil
}

// forward copies a pipe to dst. A full disk does not stop CMD, but a closed pipe is closed for CMD too.
func (t *tee) forward(p *teePipe, dst *os.File) {
	defer close(p.done)
	defer p.r.Close()
	buffer := make([]byte, maxPipeSize)
	var err error
	for err == nil {
		err = t.copyChunk(dst, p.r, buffer)
	}
	if !os.IsTimeout(err) {
		close(p.drained)
		return
	}
	_ = p.r.SetReadDeadline(time.Now().Add(drainTimeout / 10))
	_ = t.copyChunk(dst, p.r, buffer) // if dst is slow, the end of CMD's output is still in the pipe
	close(p.drained)

	// A background process holds the pipe. cat serves it, so that rollcall can exit.
	cat := exec.Command("cat")
	if cat.Stdin, cat.Stdout = p.r, dst; cat.Start() != nil {
		_ = p.r.SetReadDeadline(time.Time{})
		_, _ = p.r.WriteTo(dst)
	}
}

func (t *tee) copyChunk(dst, src *os.File, buffer []byte) error {
	n, err := src.Read(buffer)
	if err != nil {
		return err
	}
	_, err = dst.Write(buffer[:n])
	t.mu.Lock()
	defer t.mu.Unlock()
	t.tail = append(t.tail, buffer[max(0, n-tailSize):n]...)
	t.tail = t.tail[max(0, len(t.tail)-tailSize):]
	if err != nil {
		t.err = fmt.Errorf("output was lost: %w", err)
	}
	if errors.Is(err, syscall.EPIPE) {
		return err
	}
	return nil
}

// drain waits for the output of a CMD that has ended. It returns the end of the output, and an
// error if some of it could not be passed on.
func (t *tee) drain(ctx context.Context) (string, error) {
	waiting, giveUp := context.WithCancelCause(context.WithoutCancel(ctx))
	defer giveUp(nil)
	interrupted := errors.New("output was lost: interrupted while it was being written")
	defer context.AfterFunc(ctx, func() { time.AfterFunc(2*drainTimeout, func() { giveUp(interrupted) }) })()
	for _, p := range t.pipes {
		if errors.Is(p.r.SetReadDeadline(time.Now().Add(drainTimeout)), os.ErrNoDeadline) { // on Windows
			time.AfterFunc(drainTimeout, func() { giveUp(nil) })
		}
		p.w.Close()
	}
	for _, p := range t.pipes {
		select {
		case <-p.drained:
		case <-waiting.Done():
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if errors.Is(context.Cause(waiting), interrupted) {
		t.err = interrupted
	}
	return string(t.tail), t.err
}

// close waits until this process can exit without losing output, or until ctx ends.
func (t *tee) close(ctx context.Context) {
	for _, p := range t.pipes {
		p.w.Close()
		select {
		case <-p.done:
		case <-ctx.Done():
		}
	}
}
