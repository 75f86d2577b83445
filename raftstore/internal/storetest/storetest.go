// Package storetest holds the fixtures that the tests of raftstore and of its parts share.
package storetest

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/internal/durable"
	"github.com/rollcall/rollcall/raftstore/internal/format"
)

// Command returns an entry whose data and time follow from its index.
func Command(index, term uint64) *raft.Log {
	return &raft.Log{
		Index: index, Term: term, Type: raft.LogCommand, Data: someData(index),
		AppendedAt: time.Unix(1_700_000_000, int64(index)),
	}
}

// someData returns data of such a length that the record is short, or fills one or two
// pieces exactly, or nearly.
func someData(index uint64) []byte {
	data := fmt.Appendf(nil, "data of %d", index)
	if record := []int{format.LogPiece - 1, format.LogPiece, 2 * format.LogPiece, 2*format.LogPiece + 1}; index%16 < 4 {
		data = append(data, make([]byte, record[index%16]-format.LogRecordOverhead-len(data))...)
	}
	return data
}

// Commands returns the entries of a range of indexes. The term rises every ten entries.
func Commands(from, to uint64) []*raft.Log {
	var list []*raft.Log
	for i := from; i <= to; i++ {
		list = append(list, Command(i, 1+i/10))
	}
	return list
}

// Large returns an entry that fills so many pieces and a few bytes more.
func Large(index uint64, pieces int) *raft.Log {
	l := Command(index, 1)
	l.Data = make([]byte, pieces*format.LogPiece)
	for i := range l.Data {
		l.Data[i] = byte(i % 251)
	}
	return l
}

// CheckLog checks that a log holds Commands(first, last), and no other entry.
func CheckLog(t *testing.T, s raft.LogStore, first, last uint64) {
	t.Helper()
	f, err1 := s.FirstIndex()
	l, err2 := s.LastIndex()
	if err := errors.Join(err1, err2); err != nil || f != first || l != last {
		t.Fatalf("log is %d to %d (%v), want %d to %d", f, l, err, first, last)
	}
	for i := first; i <= last && i > 0; i++ {
		var got raft.Log
		must(t, s.GetLog(i, &got))
		want := Command(i, 1+i/10)
		if got.Index != i || got.Type != want.Type || !bytes.Equal(got.Data, want.Data) || !got.AppendedAt.Equal(want.AppendedAt) {
			t.Fatalf("entry %d is %+v", i, got)
		}
	}
	for _, i := range []uint64{0, first - 1, last + 1} {
		if i >= first && i <= last && last > 0 {
			continue
		}
		if err := s.GetLog(i, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) || err != raft.ErrLogNotFound {
			t.Fatalf("entry %d: %v, want raft.ErrLogNotFound itself", i, err)
		}
	}
}

// Mapped returns a figure of /proc/self/smaps for the files whose names end in path, in kilobytes.
func Mapped(t *testing.T, path, field string) (kb int) {
	t.Helper()
	f, err := os.Open("/proc/self/smaps")
	must(t, err)
	defer f.Close()
	ours := false
	for lines := bufio.NewScanner(f); lines.Scan(); {
		line := lines.Text()
		if fields := strings.Fields(line); strings.Contains(fields[0], "-") {
			ours = strings.HasSuffix(line, path)
		} else if ours && fields[0] == field {
			n := 0
			_, err := fmt.Sscanf(fields[1], "%d", &n)
			must(t, err)
			kb += n
		}
	}
	return kb
}

// Spools returns how many temporary files are in a data directory.
func Spools(t testing.TB, dir string) int {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, durable.SpoolPattern))
	must(t, err)
	return len(names)
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Frame returns the stream of a snapshot or backup with any payload.
func Frame(t testing.TB, h format.FrameHeader, payload []byte) []byte {
	t.Helper()
	var b bytes.Buffer
	h.Length = uint64(len(payload))
	must(t, format.WriteFrame(&b, h, func(w io.Writer) (int64, error) {
		n, err := w.Write(payload)
		return int64(n), err
	}))
	return b.Bytes()
}
