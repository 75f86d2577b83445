package api_test

import (
	"context"
	"errors"
	"fmt"
	"mime"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/docs"
)

const httpPage = "docs/reference/http.md"

// TestExamplesAreValid checks the examples of the reference against docs/openapi.yaml.
func TestExamplesAreValid(t *testing.T) {
	page, err := os.ReadFile("../" + httpPage)
	if err != nil {
		t.Fatal(err)
	}
	examples := parseExamples(string(page))
	if len(examples) == 0 {
		t.Fatalf("%s has no examples: has their format changed?", httpPage)
	}

	for _, e := range examples {
		if err := e.validate(); err != nil {
			t.Errorf("%s:%d: %s %s: %v", httpPage, e.line, e.method, e.target, err)
		}
	}
}

func TestWrongExamplesAreFound(t *testing.T) {
	const ack = "POST /v1/mailboxes/a/ack\n    {\"up_to\":1}\n"
	for text, valid := range map[string]bool{
		ack + `200 {"acked":1,"pending":0,"revision":1}`: true,
		ack + `200 {"acked":1,…}`:                        true,
		ack + `200 {"acked":1}`:                          false,
		ack + `200 {"acked":"1",…}`:                      false,
		ack + `200 {"akced":1,…}`:                        false,
		ack + `201 {"acked":1,…}`:                        false,
		ack + `200 ok`:                                   false,
		ack:                                              false,

		"POST /v1/mailboxes/a/ack\n    {\"upto\":1}\n200 {…}": false,
		"GET /v1/alive?limit=1\n200 {…}":                      true,
		"GET /v1/alive?limit=x\n200 {…}":                      false,
		"GET /v1/alive?limt=1\n200 {…}":                       false,
		"GET /v1/alife\n200 {…}":                              false,
	} {
		if err := parseExamples(text)[0].validate(); (err == nil) != valid {
			t.Errorf("%q: got %v, want valid %v", text, err, valid)
		}
	}
}

// example is a request and its response. Each starts at the margin, with the method or the
// status. Headers, the body and further lines of the body are indented. "…" marks omissions.
type example struct {
	line              int
	method, target    string
	status            int
	request, response exampleMessage
}

type exampleMessage struct {
	header http.Header
	body   string
}

var (
	exampleRequest  = regexp.MustCompile(`^([A-Z]+) (/\S*)$`)
	exampleResponse = regexp.MustCompile(`^(\d{3}) (.*)$`)
	exampleHeader   = regexp.MustCompile(`^([A-Z][\w-]+): (.*)$`)
	exampleOmission = regexp.MustCompile(`,?…([}\]"])`)
)

func parseExamples(page string) []*example {
	var all []*example
	var e *example
	for i, line := range strings.Split(page, "\n") {
		if m := exampleRequest.FindStringSubmatch(line); m != nil {
			e = &example{line: i + 1, method: m[1], target: m[2]}
			e.request.header, e.response.header = http.Header{}, http.Header{}
			all = append(all, e)
			continue
		}
		switch m := exampleResponse.FindStringSubmatch(line); {
		case e == nil:
		case strings.HasPrefix(line, "```"):
			e = nil
		case m != nil:
			e.status, _ = strconv.Atoi(m[1])
			e.response.addLine(m[2])
		case e.status == 0:
			e.request.addLine(line)
		default:
			e.response.addLine(line)
		}
	}
	return all
}

func (m *exampleMessage) addLine(line string) {
	line = strings.TrimSpace(line)
	if h := exampleHeader.FindStringSubmatch(line); h != nil && m.body == "" {
		m.header.Add(h[1], h[2])
	} else {
		m.body += line
	}
}

// mediaType returns the type that the message names, or else the one that its body looks like.
func (m *exampleMessage) mediaType(ofJSON string) string {
	if named, _, err := mime.ParseMediaType(m.header.Get("Content-Type")); err == nil {
		return named
	}
	if strings.HasPrefix(m.body, "{") || strings.HasPrefix(m.body, "[") {
		return ofJSON
	}
	return "text/plain"
}

// validate checks the request and the response against their route.
func (e *example) validate() error {
	req := httptest.NewRequest(e.method, e.target, nil)
	req.Header = e.request.header
	_, router := document()
	route, params, err := router.FindRoute(req)
	if err != nil {
		return err
	}
	for name := range req.URL.Query() {
		if route.Operation.Parameters.GetByInAndName("query", name) == nil {
			return fmt.Errorf("no parameter %s", name)
		}
	}
	input := &openapi3filter.RequestValidationInput{
		Request: req, PathParams: params, Route: route,
		Options: &openapi3filter.Options{AuthenticationFunc: openapi3filter.NoopAuthenticationFunc, ExcludeRequestBody: true, SkipSettingDefaults: true},
	}
	if err := openapi3filter.ValidateRequest(context.Background(), input); err != nil {
		return err
	}
	return errors.Join(e.validateRequestBody(route), e.validateResponse(route))
}

func (e *example) validateRequestBody(route *routers.Route) error {
	switch want := route.Operation.RequestBody; {
	case e.request.body == "" && (want == nil || !want.Value.Required):
		return nil
	case want == nil:
		return errors.New("the request takes no body")
	default:
		return validateExampleBody(route, want.Value.Content, e.request.mediaType(wire.TypeJSON), e.request.body)
	}
}

func (e *example) validateResponse(route *routers.Route) error {
	op := route.Operation
	body := exampleOmission.ReplaceAllString(e.response.body, "$1")
	if body != e.response.body {
		op = lenientDocument().Paths.Value(route.Path).GetOperation(route.Method)
	}
	want := op.Responses.Status(e.status)
	switch {
	case want == nil:
		return fmt.Errorf("no response with the status %d", e.status)
	case body == "" && len(want.Value.Content) == 0:
		return nil
	case e.status >= 400:
		return validateExampleBody(route, want.Value.Content, e.response.mediaType(wire.TypeProblem), body)
	default:
		return validateExampleBody(route, want.Value.Content, e.response.mediaType(wire.TypeJSON), body)
	}
}

// validateExampleBody checks the media type of a body and, for JSON, its schema. It presents a
// response as a request, because the validator of responses wants headers that examples omit.
func validateExampleBody(route *routers.Route, want openapi3.Content, mediaType, body string) error {
	if want.Get(mediaType) == nil {
		return fmt.Errorf("no body of the type %s", mediaType)
	}
	if !strings.HasSuffix(mediaType, "json") {
		return nil
	}
	req := httptest.NewRequest(http.MethodPost, "/", strings.NewReader(body))
	req.Header.Set("Content-Type", mediaType)
	input := &openapi3filter.RequestValidationInput{Request: req, Route: route, Options: &openapi3filter.Options{SkipSettingDefaults: true}}
	return openapi3filter.ValidateRequestBody(context.Background(), input, &openapi3.RequestBody{Required: true, Content: want})
}

// lenientDocument is docs/openapi.yaml without required members, for abridged responses. Those
// may fit several alternatives of a schema.
var lenientDocument = sync.OnceValue(func() *openapi3.T {
	text := regexp.MustCompile(`required: \[[^\]]*\]`).ReplaceAllString(string(docs.OpenAPI), "required: []")
	doc, err := openapi3.NewLoader().LoadFromData(closedDocument([]byte(strings.ReplaceAll(text, "oneOf:", "anyOf:"))))
	if err != nil {
		panic(err)
	}
	return doc
})
