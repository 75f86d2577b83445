package query

import (
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

func TestJoinedPagesKeepEachLeaseAndSkipEmptyPages(t *testing.T) {
	bodies := [][]byte{
		[]byte(`{"revision":7,"count":0,"alive":[],"next_cursor":"a"}`),
		[]byte(`{"revision":8,"count":2,"alive":[{"id":"a","new":[1]},{"id":"b","tags":["x&y"]}],"next_cursor":"b"}`),
		[]byte(`{"revision":8,"count":0,"alive":[],"next_cursor":"c"}`),
		[]byte(`{"revision":9,"count":1,"alive":[{"id":"c"}]}` + "\n"),
	}
	const want = `{"revision":7,"count":3,"alive":[{"id":"a","new":[1]},{"id":"b","tags":["x\u0026y"]},{"id":"c"}]}`

	got, err := joinPages(&wire.AlivePage{Revision: 7, Count: 3}, bodies)
	if err != nil || string(got) != want {
		t.Errorf("got %s and the error %v, want %s", got, err, want)
	}
}
