package command

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/protocol/apipath"
)

// maxRefusal is how much of a response with the status 403 is examined, in bytes.
const maxRefusal = 16 << 10

// namespaceChoice moves a command that names no namespace to the only namespace of its token.
//
// The text of a token does not show its bindings, and the cluster may be down when a command starts. So the
// command begins in the default namespace, and moves when a node refuses that. A refused request has had no
// effect, so it can be sent again.
type namespaceChoice struct {
	mu      sync.Mutex // guards the fields below
	adopted string     // the token's namespace, or that of an earlier run; "" until a node has refused the default one
	served  string     // the Authorization header of the first request that has succeeded
	wrote   bool       // a write has succeeded in the default namespace, so the token covers it
}

// adopt takes the namespace of a token, and reports whether the command is in it now. A command moves at most
// once, and never because its token file has changed after its work began. authorization is that of the refused
// request, or "" before the work.
func (n *namespaceChoice) adopt(namespaces []string, authorization string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()

	if len(namespaces) != 1 || namespaces[0] == wire.DefaultNS {
		return false
	}
	if n.mayMoveLocked(authorization) {
		n.adopted = namespaces[0]
	}
	return n.adopted == namespaces[0]
}

// mayMove reports whether a request may get a refusal that moves the command. Only such a request gets
// apipath.HeaderImplicitNS, because a node serves a heartbeat with that header on its slower path.
func (n *namespaceChoice) mayMove(authorization string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return !n.wrote && n.mayMoveLocked(authorization)
}

func (n *namespaceChoice) mayMoveLocked(authorization string) bool {
	return n.adopted == "" && (authorization == "" || n.served == "" || n.served == authorization)
}

func (n *namespaceChoice) noteSuccess(authorization string, wrote bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.wrote = n.wrote || wrote
	if n.served == "" {
		n.served = authorization
	}
}

// current returns the adopted namespace, or "". n may be nil.
func (n *namespaceChoice) current() string {
	if n == nil {
		return ""
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.adopted
}

// wrap is a clientsdk.Config.WrapTransport.
func (n *namespaceChoice) wrap(next http.RoundTripper) http.RoundTripper {
	return namespaceTransport{namespaceChoice: n, next: next, redirects: true}
}

// namespaceTransport applies a namespaceChoice to the requests of a client.
type namespaceTransport struct {
	*namespaceChoice
	next      http.RoundTripper
	redirects bool // otherwise it only notes a refusal, and passes it on
}

func (t namespaceTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	start := strings.Index(req.URL.EscapedPath(), "/v1/") // an endpoint may have a path of its own
	named := req.URL.Query().Get("ns")
	if start < 0 || named != "" && named != wire.DefaultNS {
		return t.next.RoundTrip(req)
	}
	namespaced := apipath.IsNamespaced(req.URL.EscapedPath()[start:])
	if ns := t.current(); ns != "" && t.redirects && namespaced {
		return t.next.RoundTrip(inNamespace(req, ns))
	}

	first, authorization := req, req.Header.Get("Authorization")
	if t.mayMove(authorization) {
		first = req.Clone(req.Context())
		first.Header.Set(apipath.HeaderImplicitNS, "true")
	}
	res, err := t.next.RoundTrip(first)
	if err != nil {
		return nil, err
	}
	if res.StatusCode < http.StatusBadRequest {
		t.noteSuccess(authorization, namespaced && req.Method != http.MethodGet)
	}
	if res.StatusCode != http.StatusForbidden || !t.adopt(boundNamespaces(peekProblem(res)), authorization) {
		return res, nil
	}

	if !t.redirects || req.Body != nil && req.GetBody == nil {
		return res, nil
	}
	res.Body.Close()
	again := inNamespace(req, t.current())
	if req.Body != nil {
		if again.Body, err = req.GetBody(); err != nil {
			return nil, err
		}
	}
	return t.next.RoundTrip(again)
}

// inNamespace returns a copy of a request for another namespace.
func inNamespace(req *http.Request, ns string) *http.Request {
	query := req.URL.Query()
	query.Set("ns", ns)

	req = req.Clone(req.Context())
	req.URL.RawQuery = strings.ReplaceAll(query.Encode(), "+", "%20") // in a name, nodes read + as a plus
	return req
}

// peekProblem decodes the problem in a response, and leaves the body readable. Any other body gives an empty problem.
func peekProblem(res *http.Response) *wire.Problem {
	body := res.Body
	start, _ := io.ReadAll(io.LimitReader(body, maxRefusal)) // the next reader gets the error again
	res.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(start), body), body}

	var p wire.Problem
	_ = json.Unmarshal(start, &p)
	return &p
}

// Namespace returns the namespace in which the command works: that of --ns, or the token's once a node has
// refused the default one. So call it after the first request.
func (c *Connection) Namespace() string { return cmp.Or(c.choice.current(), c.NS) }

// ChosenNamespace returns the namespace that the token has chosen so far, or "".
func (c *Connection) ChosenNamespace() string {
	if ns := c.Namespace(); ns != c.NS {
		return ns
	}
	return ""
}

// ResumeNamespace keeps a command in the namespace of an earlier run, whichever token it has now. chosen is the
// ChosenNamespace of that run. It reports false if the command cannot work there. Call it before the first request.
func (c *Connection) ResumeNamespace(chosen string) bool {
	ns := cmp.Or(chosen, c.NS)
	if n := c.choice; n != nil {
		n.mu.Lock()
		n.adopted = ns
		n.mu.Unlock()
	}
	return c.Namespace() == ns
}

// SettleNamespace asks a node for the namespace of the token, for a command that needs it before its first
// request. It leaves failures to that request.
func (c *Connection) SettleNamespace(ctx context.Context) {
	if c.choice != nil {
		c.choice.adopt(c.tokenNamespaces(ctx), "")
	}
}

// tokenNamespaces asks a node for the namespaces to which the token is bound. It returns none after a failure.
func (c *Connection) tokenNamespaces(ctx context.Context) []string {
	if !c.hasToken() {
		return nil
	}
	r, err := c.OpenClient()
	if err != nil {
		return nil
	}
	defer r.Close()

	if access, err := r.Admin().Access(ctx); err == nil && access.Token != nil {
		return access.Token.Namespaces
	}
	return nil
}

// RunInNamespace is for a command that builds its state on the namespace. It calls run, which must give its client
// the transport of wrap, and end at a refusal. If that has named the token's namespace, it calls run again.
func (c *Connection) RunInNamespace(run func(ns string, wrap func(http.RoundTripper) http.RoundTripper) error) error {
	wrap := func(next http.RoundTripper) http.RoundTripper {
		if c.choice == nil {
			return next
		}
		return namespaceTransport{namespaceChoice: c.choice, next: next}
	}

	if err := run(c.NS, wrap); boundNamespaces(err) == nil || c.Namespace() == c.NS {
		return err
	}
	return run(c.Namespace(), wrap)
}

// KeepNamespace keeps cmd from taking the namespace of its token whenever locks reports true. Otherwise two
// machines with the same command line and different tokens would take different locks, and both would run.
func (c *Connection) KeepNamespace(cmd *cobra.Command, locks func() bool) {
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if c.choice == nil || !locks() {
			return run(cmd, args)
		}

		c.choice = nil
		err := run(cmd, args)
		if len(boundNamespaces(err)) == 1 {
			err = fmt.Errorf("%w%s; all contenders must name the same namespace, so the token does not choose it", err, adviseNamespace(err))
		}
		return err
	}
}

// adviseNamespace continues the refusal of a namespace with the flag that helps, unless it has that already.
func adviseNamespace(err error) string {
	const advice = ", or name a namespace of this token with --ns "
	if namespaces := boundNamespaces(err); namespaces != nil && !strings.Contains(err.Error(), advice) {
		return advice + namespaces[0]
	}
	return ""
}

// boundNamespaces returns the namespaces of the token if err refuses another one, and otherwise nil.
func boundNamespaces(err error) []string {
	p, ok := errors.AsType[*wire.Problem](err)
	if !ok || p.Subcode != wire.SubcodeBoundToNamespaces || p.Namespaces == "" {
		return nil
	}
	return strings.Split(p.Namespaces, ",")
}
