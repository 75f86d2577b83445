package query

import "testing"

func TestJoinedPagesKeepEachLeaseAndSkipEmptyPages(t *testing.T) {
	pages := []*rawAlivePage{
		{Revision: 7, Alive: []byte(`[]`)},
		{Revision: 8, Alive: []byte(`[{"id":"a","new":[1]},{"id":"b","tags":["x&y"]}]`)},
		{Revision: 8, Alive: []byte(`[]`)},
		{Revision: 9, Alive: []byte(`[{"id":"c"}]`)},
	}
	const want = `{"revision":7,"count":3,"alive":[{"id":"a","new":[1]},{"id":"b","tags":["x\u0026y"]},{"id":"c"}]}`

	if got := joinPages(pages, 3); string(got) != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
