package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/backup"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/lib/inherited"
	"github.com/rollcall/rollcall/raftstore"
)

// input is a backup that a command reads: a file, or a stream that can be read only once.
type input struct {
	name   string
	file   *os.File  // nil for a stream
	stream io.Reader // nil for a file
	close  func()

	cut atomic.Pointer[error] // why the upload of a stream was cut off
}

func isStandardInput(name string) bool {
	return name == standardStream || inherited.Names(name, inherited.Stdin)
}

func openInput(cmd *cobra.Command, name string) (*input, error) {
	in, source := &input{name: name, close: func() {}}, cmd.InOrStdin()
	if isStandardInput(name) {
		in.name = "standard input"
	} else {
		if info, err := os.Stat(name); err == nil && info.IsDir() {
			return nil, refuseDirectory(cmd.ErrOrStderr(), name)
		}
		f, err := openInterruptibly(cmd.Context(), name, os.O_RDONLY)
		if err != nil {
			return nil, err
		}
		source, in.close = f, func() { f.Close() }
	}
	switch f, _ := source.(*os.File); {
	case isWholeFile(f):
		in.file = f
	case render.IsTerminal(source):
		in.close()
		return nil, exit.Usagef("%s is a terminal: name a file, or pipe a backup into the command", in.name)
	default:
		in.readInBackground(cmd.Context(), source)
	}
	return in, nil
}

// isWholeFile reports whether f is a regular file of which nothing was read yet.
func isWholeFile(f *os.File) bool {
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return false
	}
	offset, err := f.Seek(0, io.SeekCurrent)
	return err == nil && offset == 0
}

// openInterruptibly opens a file, or returns when ctx ends: a named pipe blocks until its other end is open.
func openInterruptibly(ctx context.Context, name string, flag int) (*os.File, error) {
	var f *os.File
	opened := make(chan error, 1)
	go func() { // cannot be canceled; ends with the process at the latest
		var err error
		f, err = inherited.OpenFile(name, flag, 0)
		opened <- err
	}()
	select {
	case err := <-opened:
		return f, err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// readInBackground makes source the stream, so that a signal ends the command while a read blocks.
func (in *input) readInBackground(ctx context.Context, source io.Reader) {
	r, w := io.Pipe()
	go func() { // cannot be canceled; ends with the process at the latest
		_, err := io.Copy(w, source)
		w.CloseWithError(err)
	}()
	stop, closeSource := context.AfterFunc(ctx, func() { w.CloseWithError(context.Cause(ctx)) }), in.close
	in.stream, in.close = r, func() {
		stop()
		_ = r.Close() // never fails
		closeSource()
	}
}

// verify reads the whole backup and checks it. That takes random access, so a stream goes to a temporary file.
func (in *input) verify(ctx context.Context) (wire.Backup, error) {
	f := in.file
	if f == nil {
		var err error
		if f, err = os.CreateTemp("", "rollcall-verify-*"); err != nil {
			return wire.Backup{}, fmt.Errorf("verifying a pipe takes a temporary file: %w; set TMPDIR, or name a file", err)
		}
		defer func() { _ = os.Remove(f.Name()) }()
		defer f.Close()
		if _, err := io.Copy(f, io.LimitReader(in.stream, raftstore.MaxBackup+1)); err != nil {
			return wire.Backup{}, fmt.Errorf("%s: %w", in.name, err)
		}
	}
	info, err := backup.Verify(ctx, f)
	if err != nil {
		return wire.Backup{}, fmt.Errorf("%s: %w", in.name, err)
	}
	return backup.Describe(info), nil
}

// prepareUpload describes the backup, and returns the function that opens it for each try of a
// request. It verifies a file. Of a stream it reads only the header, and leaves the rest to the node.
func (in *input) prepareUpload(ctx context.Context) (b wire.Backup, open func() (io.Reader, error), err error) {
	if in.file != nil {
		b, err = in.verify(ctx)
		return b, func() (io.Reader, error) { return io.NewSectionReader(in.file, 0, b.Bytes), nil }, err
	}
	var header bytes.Buffer
	info, err := raftstore.ReadBackupInfo(io.TeeReader(in.stream, &header))
	switch {
	case ctx.Err() != nil:
		return b, nil, context.Cause(ctx)
	case header.Len() == 0:
		return b, nil, fmt.Errorf("%s is empty, so nothing was restored: check the command that writes to it", in.name)
	case err != nil:
		return b, nil, fmt.Errorf("%s: %w", in.name, err)
	}
	var last *streamBody
	return backup.Describe(info), func() (io.Reader, error) {
		if last != nil && !last.state.CompareAndSwap(bodyUnread, bodyAbandoned) {
			return nil, fmt.Errorf("%s cannot be read again for another node: repeat the command", in.name)
		}
		last = &streamBody{in: in, r: io.MultiReader(bytes.NewReader(header.Bytes()), in.stream), size: info.Bytes}
		return last, nil
	}, nil
}

// failure returns why the stream did not hold exactly one backup, or nil.
func (in *input) failure() error {
	if cut := in.cut.Load(); cut != nil {
		return fmt.Errorf("%s: %w; nothing was restored", in.name, *cut)
	}
	return nil
}

// The states of a streamBody. Package http may read a body after its request has failed.
const (
	bodyUnread int32 = iota
	bodyBegun
	bodyAbandoned
)

// streamBody is the body of one try to upload a stream. It holds back the last bytes until the
// stream has ended, so the node gets a whole backup only if the stream had nothing else.
type streamBody struct {
	in         *input
	r          io.Reader
	size, read int64
	state      atomic.Int32
}

func (b *streamBody) Read(p []byte) (int, error) {
	if b.state.CompareAndSwap(bodyUnread, bodyBegun); b.state.Load() == bodyAbandoned {
		return 0, io.ErrClosedPipe
	}
	if b.read == b.size {
		return 0, io.EOF
	}
	n, err := b.r.Read(p[:min(int64(len(p)), b.size-b.read)])
	b.read += int64(n)
	switch {
	case b.read == b.size:
		if _, err = io.ReadFull(b.r, make([]byte, 1)); errors.Is(err, io.EOF) {
			return n, nil
		} else if err == nil {
			err = fmt.Errorf("more data follows the %d bytes of the backup", b.size)
		}
	case err == nil:
		return n, nil
	case errors.Is(err, io.EOF):
		err = fmt.Errorf("%w: it ends after %d of %d bytes", raftstore.ErrBackup, b.read, b.size)
	}
	b.in.cut.Store(&err)
	return 0, err
}
