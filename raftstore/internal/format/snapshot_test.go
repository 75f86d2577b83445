package format

import (
	"bytes"
	"testing"
)

func frameOf(t testing.TB, h FrameHeader, payload []byte) []byte {
	t.Helper()
	var b bytes.Buffer
	h.Length = uint64(len(payload))
	if err := WriteFrame(&b, h, bytes.NewReader(payload).WriteTo); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// verdict reads a stream in the way of a restoring node, and in the way of the snapshot
// store, with writes of the given size. Both must have the same result.
func verdict(t testing.TB, stream []byte, piece int) (FrameHeader, []byte, error) {
	t.Helper()
	var out bytes.Buffer
	r := bytes.NewReader(stream)
	h, err := ReadHeader(r)
	if err == nil {
		err = ReadFrame(r, h, &out, func(piece func() error) error { return piece() })
	}
	if err == nil && r.Len() > 0 {
		err = ErrFrame
	}
	c := NewFrameCheck()
	for rest := stream; len(rest) > 0; {
		n := min(piece, len(rest))
		c.Write(rest[:n])
		rest = rest[n:]
	}
	h2, err2 := c.Finish()
	if (err == nil) != (err2 == nil) || (err == nil && h != h2) {
		t.Fatalf("%d bytes in pieces of %d: read %+v, %v; followed %+v, %v", len(stream), piece, h, err, h2, err2)
	}
	return h, out.Bytes(), err
}

func TestFrame(t *testing.T) {
	for _, size := range []int{0, 1, 5000} {
		payload := bytes.Repeat([]byte{7}, size)
		stream := frameOf(t, FrameHeader{Index: 9, Term: 2, ClusterID: "c1"}, payload)
		for _, piece := range []int{1, 3, 12, 1 << 20} {
			h, got, err := verdict(t, stream, piece)
			if err != nil || h.Index != 9 || h.Term != 2 || h.ClusterID != "c1" || !bytes.Equal(got, payload) {
				t.Fatalf("%d bytes: %+v, %v", size, h, err)
			}
		}
		if _, _, err := verdict(t, append(bytes.Clone(stream), 0), 64); err == nil {
			t.Fatal("something after the end was accepted")
		}
		for i := range min(len(stream), 120) {
			if _, _, err := verdict(t, stream[:i], 64); err == nil {
				t.Fatalf("%d bytes of %d were accepted", i, len(stream))
			}
			harmed := bytes.Clone(stream)
			harmed[i] ^= 16
			if _, _, err := verdict(t, harmed, 64); err == nil {
				t.Fatalf("accepted with byte %d flipped", i)
			}
		}
	}
}

func FuzzFrame(f *testing.F) {
	f.Add(frameOf(f, FrameHeader{Index: 1, ClusterID: "c"}, []byte("payload")), 5)
	f.Add([]byte(frameMagic), 1)
	f.Fuzz(func(t *testing.T, stream []byte, piece int) {
		_, _, _ = verdict(t, stream, max(1, piece)) // it fails the test if the two readers disagree
	})
}
