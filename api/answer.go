package api

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"

	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/wire"
)

// Header values that many answers share.
var (
	typeJSON    = []string{wire.TypeJSON}
	typeCBOR    = []string{wire.TypeCBOR}
	typeProblem = []string{wire.TypeProblem}
	varyAccept  = []string{"Accept"}
	noCache     = []string{"no-cache"}
	oneSecond   = []string{"1"}
)

// smallBody is the size in bytes below which package http sets Content-Length itself.
const smallBody = 2048

// encodeAnswer encodes the body of an answer and sets its Content-Type.
func (s *Server) encodeAnswer(r *request, a *answer) error {
	h := r.header
	switch {
	case a.stream != nil: // it writes its headers itself
	case a.body == nil && a.media != "":
		h.Set("Content-Type", a.media)
	case a.body == nil:
		h["Content-Type"] = typeJSON
	case wantsCBOR(r.http.Header["Accept"]):
		raw, err := encodeCBOR(a.body)
		if err != nil {
			return fmt.Errorf("encode answer: %w", err)
		}
		a.raw, h["Content-Type"] = raw, typeCBOR
	default:
		raw, err := encodeJSON(a.body)
		if err != nil {
			return fmt.Errorf("encode answer: %w", err)
		}
		a.raw, h["Content-Type"] = raw, typeJSON
	}
	return nil
}

// cborForm is an answer that has a different struct for CBOR.
type cborForm interface{ inCBOR() (any, error) }

func encodeCBOR(body any) ([]byte, error) {
	if f, ok := body.(cborForm); ok {
		var err error
		if body, err = f.inCBOR(); err != nil {
			return nil, err
		}
	}
	return codec.MarshalCBOR(body)
}

func encodeJSON(body any) ([]byte, error) {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	err := enc.Encode(body)
	return b.Bytes(), err
}

// writeAnswer writes an encoded answer. Errors of Write are ignored: they mean that the
// client is gone.
func (s *Server) writeAnswer(w http.ResponseWriter, r *request, a answer) {
	h := r.header
	if r.route.Kind == Read {
		if h["Vary"] == nil {
			h["Vary"] = varyAccept
		}
		if h["Cache-Control"] == nil {
			h["Cache-Control"] = noCache
		}
	}
	if a.stream != nil {
		a.stream(w)
		return
	}
	if a.status == http.StatusNotModified {
		w.WriteHeader(a.status)
		return
	}
	writeBody(w, a.status, a.raw)
}

func writeBody(w http.ResponseWriter, status int, body []byte) {
	if len(body) >= smallBody {
		w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	}
	if status != http.StatusOK {
		w.WriteHeader(status)
	}
	w.Write(body)
}

// bearerChallenge returns the WWW-Authenticate header of a 401 (RFC 6750 section 3).
func bearerChallenge(reason string) string {
	if reason == wire.ReasonNoToken {
		return `Bearer realm="rollcall"`
	}
	return `Bearer realm="rollcall", error="invalid_token"`
}

// answerProblem writes a problem and returns its status. Problems are JSON
// whatever Accept asks for.
func (s *Server) answerProblem(w http.ResponseWriter, r *http.Request, p *wire.Problem) int {
	h := w.Header()
	h["Content-Type"] = typeProblem
	if p.Retryable && h["Retry-After"] == nil {
		h["Retry-After"] = oneSecond
	}
	if p.Code == wire.CodeUnauthenticated {
		h.Set("WWW-Authenticate", bearerChallenge(p.Reason))
	}
	if p.Code == wire.CodeTooLarge {
		h.Set("Connection", "close") // the rest of the body is not read
	}
	body, err := encodeJSON(p)
	if err != nil {
		s.log.Error("encode problem", "error", err)
	}
	writeBody(w, p.Status, body)
	return p.Status
}
