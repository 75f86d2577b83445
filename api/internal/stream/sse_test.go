package stream

import (
	"bytes"
	"slices"
	"testing"

	"github.com/rollcall/rollcall/api/internal/conns"
)

// pieces is a streamWriter that keeps each write.
type pieces [][]byte

func (p *pieces) write(b []byte) error  { *p = append(*p, b); return nil }
func (p *pieces) gone() <-chan struct{} { return nil }

func TestLongSharedDataIsSentWithoutACopy(t *testing.T) {
	for _, size := range []int{1, conns.WritePieceSize} {
		var out pieces
		data := bytes.Repeat([]byte("x"), size)
		if err := sendSharedEvent(&out, appendID(nil, 7), "snapshot", data); err != nil {
			t.Fatal(err)
		}
		if got := string(bytes.Join(out, nil)); got != "id: 7\nevent: snapshot\ndata: "+string(data)+"\n\n" {
			t.Errorf("sent %.60q", got)
		}
		if shared := slices.ContainsFunc(out, func(b []byte) bool { return &b[0] == &data[0] }); shared != (size > 1) {
			t.Errorf("%d bytes: shared is %v", size, shared)
		}
	}
}
