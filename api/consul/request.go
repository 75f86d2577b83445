package consul

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/consul/internal/definition"
	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/budget"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
)

const (
	writeWithin = 5 * time.Second // for the cluster to commit a write
	maxWriters  = 4096            // writes under way
	plainText   = "text/plain; charset=utf-8"
	tokenHeader = "X-Consul-Token"
)

// request is a request with its parsed parts.
type request struct {
	*http.Request
	w      http.ResponseWriter
	params url.Values
	name   string // the end of the path
	body   []byte // only of writes

	tokenID      string      // set by authorize
	releaseShare func()      // set by holdShare
	hold         budget.Hold // see holdOf
	stream       budget.Hold // see countAnswer
}

// handler serves a request. If it returns an error, it has written nothing.
type handler func(*request) error

// refusal is an error with its status and its text for the client.
type refusal struct {
	status int
	text   string
	code   wire.Code // as which it is counted, if the status does not tell
}

func (r *refusal) Error() string { return r.text }

// errShuttingDown ends the blocking queries of a server or an agent that stops.
var errShuttingDown = refuse(http.StatusInternalServerError, "Shutting down: repeat the query")

func refuse(status int, format string, args ...any) error {
	return &refusal{status: status, text: fmt.Sprintf(format, args...)}
}

func badRequest(format string, args ...any) error {
	return refuse(http.StatusBadRequest, format, args...)
}

// ServeHTTP answers one request. The caller checks Host and Origin.
func (f *frontend) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("X-Content-Type-Options", "nosniff")
	f.mux.ServeHTTP(w, r)
}

func (f *frontend) handlerOf(serve handler) http.HandlerFunc {
	return func(w http.ResponseWriter, hr *http.Request) {
		r := &request{Request: hr, w: w, params: hr.URL.Query(), name: hr.PathValue("name")}
		defer r.dropShare()
		defer r.hold.Release()
		defer r.stream.Release()
		err := f.checkScope(r.params.Get("dc"), r.params.Get("ns"), r.params.Get("partition"))
		if err == nil && r.name == "" && strings.HasSuffix(r.Pattern, "}") {
			err = badRequest("Missing name or ID at the end of the path")
		}
		if err == nil {
			err = serve(r)
		}
		if err != nil {
			r.Request = hr // its context ends only if the client hangs up
			f.writeError(r, err)
		}
	}
}

// checkScope refuses a request for another datacenter, namespace or partition.
func (f *frontend) checkScope(datacenter, namespace, partition string) error {
	if datacenter != "" && !strings.EqualFold(datacenter, f.cfg.Datacenter) {
		return &refusal{http.StatusInternalServerError, "No path to datacenter", wire.CodeNotFound}
	}
	return definition.CheckTenancy(namespace, partition)
}

// explainError returns the answer to an error. Clients retry on 500, and recognize the first
// words of the texts.
func explainError(err error) (status int, text string) {
	if r, ok := errors.AsType[*refusal](err); ok {
		return r.status, r.text
	}
	if p, ok := errors.AsType[*wire.Problem](err); ok {
		switch {
		case p.Reason == wire.ReasonUnknownToken, p.Reason == wire.ReasonExpiredToken, p.Reason == wire.ReasonRevokedToken:
			return http.StatusForbidden, "ACL not found: " + p.Detail
		case p.Status == http.StatusUnauthorized, p.Status == http.StatusForbidden:
			return http.StatusForbidden, "Permission denied: " + p.Detail
		}
		return min(p.Status, http.StatusInternalServerError), p.Detail
	}
	switch {
	case errors.Is(err, catalog.ErrInvalid):
		return http.StatusBadRequest, err.Error()
	case errors.Is(err, catalog.ErrFull):
		return http.StatusTooManyRequests, err.Error()
	case errors.Is(err, api.ErrOverloaded):
		return http.StatusTooManyRequests, "Try again later: " + err.Error()
	case errors.Is(err, api.ErrNoLeader), errors.Is(err, api.ErrTooStale), errors.Is(err, context.DeadlineExceeded):
		return http.StatusInternalServerError, "No cluster leader: " + err.Error()
	}
	return http.StatusInternalServerError, err.Error()
}

// anyID is the id of a request that only a token without a binding to ids may send.
const anyID = ""

func (r *request) token() string {
	token := r.Header.Get(tokenHeader)
	if scheme, rest, _ := strings.Cut(r.Header.Get("Authorization"), " "); token == "" && strings.EqualFold(scheme, "Bearer") {
		token = strings.TrimSpace(rest)
	}
	return token
}

func (f *frontend) authorize(r *request, permission, id string) (err error) {
	r.tokenID, err = f.cfg.Access.AuthorizeRequest(r.Context(), r.Request, r.token(), permission, f.cfg.configFor(r.Context()).Namespace, id)
	return err
}

// admitWrite authorizes a write, and lets the store catch up for it.
func (f *frontend) admitWrite(r *request, permission, id string) error {
	if err := f.authorize(r, permission, id); err != nil {
		return err
	}
	if err := f.holdShare(r, "Consul writes in flight", maxWriters); err != nil {
		return err
	}
	return f.backend.prepareWrite(r.Context())
}

// admitWriteOn is admitWrite for an id that has to be looked up in the replica. If it is not
// found, any valid token may learn that.
func (f *frontend) admitWriteOn(r *request, permission string, lookUp func() (id string, found bool)) error {
	before, foundBefore := lookUp()
	first := permission
	if !foundBefore {
		first = api.PermissionFind
	}
	if err := f.admitWrite(r, first, before); err != nil {
		return err
	}
	if id, found := lookUp(); found && (!foundBefore || id != before) {
		return f.authorize(r, permission, id)
	}
	return nil
}

// serveWrite reads the body, and calls serve with a deadline.
func (f *frontend) serveWrite(r *request, serve handler) (err error) {
	// Any page can make a browser send a GET, which has no Origin.
	fromBrowser := r.Header.Get("Sec-Fetch-Site") != "" || strings.HasPrefix(r.UserAgent(), "Mozilla/")
	if r.Method == http.MethodHead || r.Method == http.MethodGet && fromBrowser {
		r.w.Header().Set("Allow", http.MethodPut)
		return refuse(http.StatusMethodNotAllowed, "Method %s not allowed: use PUT", r.Method)
	}
	if r.ContentLength < 0 || r.ContentLength > budget.Small { // by address, since the token is checked later
		hold := f.bodies.For(budget.Caller{Address: access.ClientAddress(r.RemoteAddr)})
		defer hold.Release()
		if err := hold.Reserve(r.Context(), catalog.MaxRecordBytes); err != nil {
			return err
		}
	}
	r.body, err = io.ReadAll(http.MaxBytesReader(r.w, r.Body, catalog.MaxRecordBytes))
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		return refuse(http.StatusRequestEntityTooLarge, "Request body too large: want at most %d bytes", catalog.MaxRecordBytes)
	} else if err != nil {
		return badRequest("Request decode failed: %v", err)
	}
	select {
	case f.writers <- struct{}{}:
		defer func() { <-f.writers }()
	default:
		return fmt.Errorf("%w: %d writes are in progress", api.ErrOverloaded, maxWriters)
	}
	ctx, cancel := context.WithTimeout(r.Context(), writeWithin)
	defer cancel()
	r.Request = r.WithContext(context.WithValue(ctx, requestKey{}, r))
	return serve(r)
}

// warn adds a Warning header to the response.
func (r *request) warn(text string) {
	r.w.Header().Add("Warning", "299 rollcall "+strconv.QuoteToASCII(text))
}

// flag returns a boolean parameter, which is also true without a value.
func (r *request) flag(name string) (bool, error) {
	if r.params.Get(name) == "" {
		return r.params.Has(name), nil
	}
	on, err := strconv.ParseBool(r.params.Get(name))
	if err != nil {
		return false, badRequest("Invalid value for ?%s", name)
	}
	return on, nil
}

func (r *request) encodeJSON(value any) ([]byte, error) {
	if r.params.Has("pretty") {
		body, err := json.MarshalIndent(value, "", "    ")
		return append(body, '\n'), err
	}
	return json.Marshal(value)
}

func (f *frontend) writeJSON(r *request, value any) error {
	body, err := r.encodeJSON(value)
	if err == nil && len(body) > budget.Small {
		err = f.holdOf(r).Settle(r.Context(), len(body), nil)
	}
	if err == nil {
		r.write(http.StatusOK, "application/json", body)
	}
	return err
}

func (r *request) write(status int, contentType string, body []byte) {
	r.w.Header().Set("Content-Type", contentType)
	r.w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	r.w.WriteHeader(status)
	_ = r.hold.Write(r.w, body) // an error means that the client is gone
}
