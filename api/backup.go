package api

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

const (
	// backupPart of a backup is sent or read within the time for one answer, or
	// the other side is given up.
	backupPart = 1 << 20
	// restoreWithin bounds a restore after its upload.
	restoreWithin = 15 * time.Minute
)

// Backup is a copy of a replica, to be read once and closed.
type Backup struct {
	io.ReadCloser
	Info wire.Backup
}

// getSnapshot streams a backup of this node's replica.
func (s *Server) getSnapshot(_ context.Context, r *request) (answer, error) {
	done, err := s.backups.begin()
	if err != nil {
		return answer{}, err
	}
	r.extendDeadlines(restoreWithin) // the copy may take long
	b, err := s.node.Backup()
	s.audit(r, "backup", err)
	if err != nil {
		done()
		return answer{}, err
	}
	r.header.Set("Content-Type", wire.TypeBackup)
	r.header.Set("Content-Length", strconv.FormatInt(b.Info.Bytes, 10))
	return answer{status: http.StatusOK, stream: func(w http.ResponseWriter) {
		defer done()
		defer b.Close()
		w.WriteHeader(http.StatusOK)
		if r.http.Method != http.MethodHead {
			s.sendBackup(w, r, b)
		}
	}}, nil
}

// sendBackup sends part by part. A client that gets less than was announced knows
// that it was cut off.
func (s *Server) sendBackup(w http.ResponseWriter, r *request, b io.Reader) {
	control := http.NewResponseController(w)
	for {
		_ = control.SetWriteDeadline(time.Now().Add(answerWithin))
		_, err := io.CopyN(w, b, backupPart)
		if err == nil {
			err = s.checkCaller(r.caller)
		}
		switch {
		case errors.Is(err, io.EOF):
			return
		case err != nil:
			s.log.Warn("a backup was cut off", "request_id", r.header.Get(wire.HeaderRequestID), "error", err)
			return
		}
	}
}

// postRestore reads a backup and makes it the state of the cluster.
func (s *Server) postRestore(ctx context.Context, r *request) (answer, error) {
	force, err := r.query.yes(paramForce)
	if err != nil {
		return answer{}, err
	}
	if err := r.checkUpload(); err != nil {
		return answer{}, err
	}
	done, err := s.restores.begin()
	if err != nil {
		return answer{}, err
	}
	defer done()
	body := &upload{server: s, r: r, control: http.NewResponseController(r.writer)}
	got, err := s.node.Restore(ctx, body, force)
	s.audit(r, "restore", err, "force", force)
	if refusal, ok := errors.AsType[*wire.Problem](body.err); ok {
		return answer{}, refusal
	}
	if body.err != nil && !errors.Is(body.err, io.EOF) {
		return answer{}, unreadableBody(body.err)
	}
	return answer{status: http.StatusOK, body: got}, err
}

// checkUpload holds the request to what a backup comes as.
func (r *request) checkUpload() error {
	if r.http.ContentLength > wire.MaxBackup {
		return tooLarge(wire.MaxBackup, "the limit of a restore")
	}
	switch given := r.http.Header.Get("Content-Type"); given {
	case "", wire.TypeBackup, "application/octet-stream":
		return nil
	default:
		return wire.NewProblem(wire.CodeUnsupportedMediaType,
			"the Content-Type "+quote(given)+" is not supported: want "+wire.TypeBackup)
	}
}

// upload is a body that may take long, as long as it goes on. Then the request
// has the time that a restore may take.
type upload struct {
	server  *Server
	r       *request
	control *http.ResponseController
	err     error // of the body; io.EOF at its end
}

func (u *upload) Read(p []byte) (n int, err error) {
	now := time.Now()
	_ = u.control.SetReadDeadline(now.Add(answerWithin))
	_ = u.control.SetWriteDeadline(now.Add(restoreWithin + waitSlack))
	n, u.err = u.r.http.Body.Read(p[:min(len(p), backupPart)])
	if err := u.server.checkCaller(u.r.caller); err != nil {
		n, u.err = 0, err
	}
	return n, u.err
}

// exclusive lets one in at a time.
type exclusive struct {
	free chan struct{} // holds a token while nobody is in
	does string
}

func newExclusive(what string) exclusive {
	t := exclusive{make(chan struct{}, 1), what}
	t.free <- struct{}{}
	return t
}

// begin returns a problem while another request has begun and not ended.
func (t exclusive) begin() (done func(), err error) {
	select {
	case <-t.free:
		return func() { t.free <- struct{}{} }, nil
	default:
		return nil, wire.NewProblem(wire.CodeOverloaded, "this node "+t.does+" already: one at a time")
	}
}
