package probe

import (
	"fmt"
	"strconv"
	"strings"

	"golang.org/x/text/unicode/norm"

	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/sdk/probing"
)

// responseBody is what a check has read of a response.
type responseBody struct {
	text string
	// defect says why text is not the whole body, and is "" if it is. Only the presence of a
	// text can be decided from a part.
	defect string
	hide   func(string) string // masks the secrets of the check
}

// newResponseBody takes a response that was read up to one byte beyond maxBodyBytes, and the error of that read.
func newResponseBody(res probing.Response, err error, hide func(string) string) responseBody {
	b := responseBody{text: res.Body, hide: hide}
	switch {
	case res.Encoded:
		b.text = ""
		b.defect = "the body has a Content-Encoding that the check does not decode; do not set the header Accept-Encoding"
	case len(b.text) > maxBodyBytes:
		b.text = b.text[:maxBodyBytes]
		b.defect = fmt.Sprintf("the body is longer than the %d MiB that a check reads", maxBodyBytes>>20)
	case isTimeout(err):
		b.defect = "the body did not end within the timeout"
	case err != nil: // its text may quote the body
		b.defect = "the body broke off"
	}
	return b
}

// contains takes an accented letter for the same, whether it is written as one character or as two.
func (b responseBody) contains(text string) bool {
	return strings.Contains(b.text, text) || strings.Contains(norm.NFC.String(b.text), norm.NFC.String(text))
}

// failures returns the conditions on the body that do not hold, or cannot be decided.
func (b responseBody) failures(p *catalog.Probe) (failures []string) {
	add := func(key, text, reason string) {
		failures = append(failures, failure(key, strconv.Quote(b.hide(text)), reason))
	}

	for _, text := range p.BodyContains {
		switch {
		case b.contains(text):
		case b.defect != "":
			add("body_contains", text, b.defect)
		default:
			add("body_contains", text, "the body lacks that text")
		}
	}

	for _, text := range p.BodyNotContains {
		switch {
		case b.contains(text):
			add("body_not_contains", text, "the body has that text")
		case b.defect != "":
			add("body_not_contains", text, b.defect)
		}
	}

	return append(failures, b.jsonFailures(p)...)
}
