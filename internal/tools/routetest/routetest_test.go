package routetest

import (
	"slices"
	"testing"

	"github.com/rollcall/rollcall/api"
)

func TestMissingAndStrayLinesAreReported(t *testing.T) {
	requests, mistakes := parse(`# a comment
access skip GET /  # a reason
growth PUT /v1/other; cold GET /?limit=1
access GET /v1/gone`, []api.Route{{Method: "GET", Path: "/"}})
	want := []string{"line 4 is no request of a route: access GET /v1/gone", `add a line that begins with "unread" for GET /`}
	if !slices.Equal(mistakes, want) || len(requests) != 1 || len(requests["growth"]) != 1 {
		t.Errorf("got the requests %q and the mistakes %q, want %q", requests, mistakes, want)
	}
}
