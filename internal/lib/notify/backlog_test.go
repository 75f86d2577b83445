package notify

import (
	"slices"
	"testing"
)

func TestABacklogHasTheLatestValuesWheneverItsReaderComes(t *testing.T) {
	for _, added := range []int{0, 2, BacklogSize, BacklogSize + 1, 3 * BacklogSize} {
		for opensAt := range added + 1 {
			var b Backlog[int]
			var want, got []int
			for i := range added {
				if i == opensAt {
					b.Chan()
				}
				b.Add(i)
				want = append(want, i)
			}
			want = want[max(0, added-BacklogSize):]

			close(b.Chan())
			for v := range b.Chan() {
				got = append(got, v)
			}
			if !slices.Equal(got, want) {
				t.Errorf("opened after %d of %d values: got %v, want %v", opensAt, added, got, want)
			}
		}
	}
}

func TestABacklogWithoutAReaderMakesNoChannel(t *testing.T) {
	var b Backlog[int]
	if b.Add(1); b.ch != nil {
		t.Error("one value has made the channel")
	}
}
