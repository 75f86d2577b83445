package probe

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/sdk/probing"
)

// defaultHeader is what Consul sends. Applications match the user agent to keep checks out of their logs.
var defaultHeader = http.Header{"User-Agent": {"Consul Health Check"}, "Accept": {"text/plain, text/*, */*"}}

// jsonHeader replaces defaultHeader for a check that needs JSON, since some servers offer text as well.
var jsonHeader = http.Header{"User-Agent": defaultHeader["User-Agent"], "Accept": {"application/json, */*;q=0.9"}}

// otherHostHint explains the usual reason why a check with credentials fails after a redirect.
const otherHostHint = "(after a redirect to another host, which got no header or body of the check: check the final URL instead)"

func httpProbe(p *catalog.Probe, timeout time.Duration) probing.HTTP {
	return probing.HTTP{URL: p.HTTP, Method: p.Method, Body: p.Body, FollowRedirects: !p.DisableRedirects, Timeout: timeout}
}

func (n Network) runHTTP(ctx context.Context, p *catalog.Probe, timeout time.Duration, config *tls.Config) Result {
	request := httpProbe(p, timeout)
	request.Header = p.Header
	request.PublicHeader = defaultHeader
	request.TLS = config
	request.Dial = n.dialAllowed

	if p.HasConditions() || p.SendsSecrets() {
		return n.runWithConditions(ctx, p, request)
	}
	return runAsConsul(ctx, p, request)
}

// runAsConsul runs a plain check, whose output ends with the body.
func runAsConsul(ctx context.Context, p *catalog.Probe, request probing.HTTP) Result {
	res, err := request.Fetch(ctx)
	if res.StatusCode == 0 { // otherwise the status counts, even if the body breaks off
		return Result{catalog.Critical, hideEchoes(describeRequestError(err, p.HTTP), p)}
	}

	r := Result{judgeStatus(res.StatusCode, nil), describeRequest(p) + hideEchoes(res.Status, p)}
	head := r.withRedirectHint(request, res).Output + " Output: "
	body := hideEchoes(res.Body, p)
	keep := min(len(body), max(catalog.MaxOutput-len(head), 0))
	if p.OutputMaxSize > 0 {
		keep = min(keep, p.OutputMaxSize)
	}
	return Result{r.Status, head + body[len(body)-keep:]}
}

// runWithConditions runs a check with conditions or secrets, whose output never quotes the body.
func (n Network) runWithConditions(ctx context.Context, p *catalog.Probe, request probing.HTTP) Result {
	secrets, err := readSecrets(n.SecretsDir, p)
	if err != nil {
		return Result{catalog.Critical, "The agent did not send the request: " + err.Error()}
	}
	hide := func(text string) string { return hideEchoes(secrets.hide(text), p) }

	request.Header = secrets.addTo(p.Header)
	request.MaxBody = probing.SkipBody
	if p.ReadsBody() {
		request.MaxBody = maxBodyBytes + 1
	}
	if len(p.BodyJSON) > 0 {
		request.PublicHeader = jsonHeader
	}

	began := time.Now()
	res, err := request.Fetch(ctx)
	took := time.Since(began)
	if res.StatusCode == 0 { // the URL in the error may be that of a redirect, with a secret in any encoding
		return Result{catalog.Critical, describeRequest(p) + hide(describeRequestError(withoutURL(err), p.HTTP))}
	}

	status := strings.TrimSpace(fmt.Sprint(res.StatusCode, " ", http.StatusText(res.StatusCode)))
	r := Result{judgeStatus(res.StatusCode, p.StatusCodes), describeRequest(p) + status}

	var failures []string
	switch {
	case r.Status == catalog.Passing:
		failures = newResponseBody(res, err, hide).failures(p)
	case len(p.StatusCodes) > 0:
		failures = []string{failure("status_codes", fmt.Sprint(p.StatusCodes), fmt.Sprint("the status is ", res.StatusCode))}
	}
	if len(failures) > 0 {
		r.Status = catalog.Critical
	}
	return r.withRedirectHint(request, res).withFailures(failures...).withResponseTime(p, took)
}

// describeRequest returns the beginning of an output. It shortens a URL that would leave no room for failed conditions.
func describeRequest(p *catalog.Probe) string {
	target := hideCredentials(p.HTTP)
	if p.HasConditions() {
		target = words.Line(target, maxShownURL)
	}
	return "HTTP " + cmp.Or(p.Method, http.MethodGet) + " " + target + ": "
}

func (r Result) withRedirectHint(request probing.HTTP, res probing.Response) Result {
	hasPrivateParts := len(request.Header) > 0 || request.Body != ""
	if r.Status == catalog.Critical && res.OtherHost && hasPrivateParts {
		r.Output += " " + otherHostHint
	}
	return r
}

func isTimeout(err error) bool {
	failed, ok := errors.AsType[net.Error](err)
	return ok && failed.Timeout()
}
