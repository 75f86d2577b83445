package format

import (
	"bytes"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// FuzzHeads decodes the heads of both databases and of a snapshot. It
// corrects their checksums first, so that the decoders behind them are reached.
func FuzzHeads(f *testing.F) {
	own := FileOwner{"n1", "0123456789abcdef"}
	for kind, record := range [][]byte{
		(&LogHead{FileOwner: own, First: 1, Last: 2, Stable: map[string][]byte{"CurrentTerm": {1}}}).Encode(),
		(&StateHead{FileOwner: own, Index: 3, Chunks: 1}).Encode(),
		FrameHeader{Index: 1, ClusterID: "c"}.Append(nil)[frameFixed:],
	} {
		f.Add(byte(kind), record[:len(record)-4])
	}
	f.Add(byte(2), append(append([]byte{frameVersion}, make([]byte, 24)...), 0x80, 0))                    // a padded length
	f.Add(byte(2), append(append([]byte{frameVersion + frameRules}, make([]byte, 24)...), 0, 0, 0, 0, 0)) // rules level 0
	f.Fuzz(func(t *testing.T, kind byte, b []byte) {
		again, sealed, err := rehead(kind, bytes.Clone(b))
		if err == nil && !bytes.Equal(again, sealed) {
			t.Errorf("kind %d: %x is read as what would be %x", kind, sealed, again)
		}
	})
}

// rehead decodes a head and encodes it again.
func rehead(kind byte, b []byte) (again, sealed []byte, err error) {
	switch kind {
	case 0:
		sealed = appendChecksum(HeadKey, b)
		h, err := DecodeLogHead(sealed)
		if err != nil {
			return nil, nil, err
		}
		second, err := DecodeLogHead(h.Encode()) // keys that are there twice or out of order are normalized
		return second.Encode(), h.Encode(), err
	case 1:
		sealed = appendChecksum(HeadKey, b)
		h, err := DecodeStateHead(sealed)
		return h.Encode(), sealed, err
	}
	sealed = appendChecksum([]byte(frameMagic), b)
	h, err := decodeSnapshotHeader(sealed)
	return h.Append(nil)[frameFixed:], sealed, err
}

// FuzzStateRecords decodes records and packed renewals of state.db.
func FuzzStateRecords(f *testing.F) {
	f.Add([]byte("key"), AppendRecord(nil, 1, []byte("key"), []byte("value")), uint64(0), uint64(1))
	f.Add([]byte("key"), EncodeChunk(0, 1, []byte("data")), uint64(0), uint64(1))
	f.Fuzz(func(t *testing.T, key, stored []byte, i, generation uint64) {
		if v, err := DecodeRecord(1, key, stored); err == nil && !bytes.Equal(AppendRecord(nil, 1, key, v), stored) {
			t.Errorf("record %x is %x", stored, v)
		}
		if v, err := DecodeChunk(i, generation, stored); err == nil && !bytes.Equal(EncodeChunk(i, generation, v), stored) {
			t.Errorf("chunk %x is %x", stored, v)
		}
	})
}

func FuzzDecodeLog(f *testing.F) {
	f.Add(uint64(3), EncodeLog(&raft.Log{Index: 3, Term: 2, Data: []byte("data"), AppendedAt: time.Unix(1, 0)}))
	f.Add(uint64(3), EncodeLog(&raft.Log{Index: 3, Type: raft.LogNoop, Extensions: []byte("x")}))
	f.Add(uint64(0), []byte{})
	f.Fuzz(func(t *testing.T, index uint64, b []byte) {
		l, err := DecodeLog(index, b)
		if err != nil {
			return
		}
		if again := EncodeLog(&l); !bytes.Equal(again, b) {
			t.Fatalf("%x was read as %+v, which is %x", b, l, again)
		}
	})
}
