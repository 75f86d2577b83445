package rest

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/api/internal/conns"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
)

const (
	// backupPart of a backup is sent or read within the time for one answer, or
	// the other side is given up.
	backupPart = 1 << 20
	// restoreWithin bounds a restore after its upload.
	restoreWithin = 15 * time.Minute
)

// GetSnapshot streams a backup of this node's replica.
func (s *Admin) GetSnapshot(_ context.Context, r *exchange.Request) (exchange.Response, error) {
	if !s.backups.TryLock() {
		return exchange.Response{}, busy("making a backup")
	}
	r.ExtendDeadlines(restoreWithin) // the copy may take long
	b, err := s.Node.Backup()
	r.Audit("backup", err)
	if err != nil {
		s.backups.Unlock()
		return exchange.Response{}, err
	}
	r.Header.Set("Content-Type", wire.TypeBackup)
	r.Header.Set("Content-Length", strconv.FormatInt(b.Info.Bytes, 10))
	return exchange.Response{Status: http.StatusOK, Stream: func(w http.ResponseWriter) {
		defer s.backups.Unlock()
		defer b.Close()
		w.WriteHeader(http.StatusOK)
		if r.HTTP.Method != http.MethodHead {
			s.sendBackup(w, r, b)
		}
	}}, nil
}

// sendBackup sends part by part. A client that gets less than was announced knows
// that it was cut off.
func (s *Admin) sendBackup(w http.ResponseWriter, r *exchange.Request, b io.Reader) {
	control := http.NewResponseController(w)
	for {
		_ = control.SetWriteDeadline(time.Now().Add(conns.ResponseTimeout))
		_, err := io.CopyN(w, b, backupPart)
		if err == nil {
			err = s.Access.CheckCaller(r.Caller)
		}
		switch {
		case errors.Is(err, io.EOF):
			return
		case err != nil:
			r.Logger().Warn("a backup was cut off", "request_id", r.Header.Get(wire.HeaderRequestID), "error", err)
			return
		}
	}
}

// PostRestore reads a backup and makes it the state of the cluster.
func (s *Admin) PostRestore(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	force := r.Query.Yes(params.Force)
	if err := r.Query.Err(); err != nil {
		return exchange.Response{}, err
	}
	if err := checkUpload(r); err != nil {
		return exchange.Response{}, err
	}
	if !s.restores.TryLock() {
		return exchange.Response{}, busy("restoring a backup")
	}
	defer s.restores.Unlock()
	body := &upload{server: s, r: r, control: http.NewResponseController(r.Writer)}
	got, err := s.Node.Restore(ctx, body, force)
	r.Audit("restore", err, "force", force)
	if refusal, ok := errors.AsType[*wire.Problem](body.err); ok {
		return exchange.Response{}, refusal
	}
	if body.err != nil && !errors.Is(body.err, io.EOF) {
		return exchange.Response{}, problem.UnreadableBody(body.err)
	}
	return exchange.OK(got), err
}

// checkUpload holds the request to what a backup comes as.
func checkUpload(r *exchange.Request) error {
	if r.HTTP.ContentLength > wire.MaxBackup {
		return problem.TooLarge(wire.MaxBackup, "the limit of a restore")
	}
	switch given := r.HTTP.Header.Get("Content-Type"); given {
	case "", wire.TypeBackup, "application/octet-stream":
		return nil
	default:
		return wire.NewProblem(wire.CodeUnsupportedMediaType,
			"the Content-Type "+problem.Quote(given)+" is not supported: want "+wire.TypeBackup)
	}
}

// upload is a body that may take long, as long as it goes on. Then the request
// has the time that a restore may take.
type upload struct {
	server  *Admin
	r       *exchange.Request
	control *http.ResponseController
	err     error // of the body; io.EOF at its end
}

func (u *upload) Read(p []byte) (n int, err error) {
	now := time.Now()
	_ = u.control.SetReadDeadline(now.Add(conns.ResponseTimeout))
	_ = u.control.SetWriteDeadline(now.Add(restoreWithin + exchange.WaitSlack))
	n, u.err = u.r.HTTP.Body.Read(p[:min(len(p), backupPart)])
	if err := u.server.Access.CheckCaller(u.r.Caller); err != nil {
		n, u.err = 0, err
	}
	return n, u.err
}

// busy returns the problem for a request while another one of its kind runs.
func busy(does string) error {
	return wire.NewProblem(wire.CodeOverloaded, "this node is already "+does+": try again when it has finished")
}
