package record

import (
	"bytes"
	"errors"
	"reflect"
	"slices"
	"testing"
)

func TestReaderReadsWhatWasAppended(t *testing.T) {
	data := []byte{Bit(true, 4)}
	data = AppendUvarints(data, 1<<40, 70_000)
	data = AppendString(data, "ann")
	data = AppendStrings(data, []string{"a", ""})
	read := func(r *Reader) []any { return []any{r.Flags(4), r.Uvarint(), r.Uvarint32(), r.Text(), r.Texts()} }

	r := NewReader(data)
	want := []any{byte(4), uint64(1 << 40), uint32(70_000), "ann", []string{"a", ""}}
	if got := read(&r); r.Err() != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v (error: %v), want %v", got, r.Err(), want)
	}

	for n := range data {
		r := NewReader(data[:n])
		read(&r)
		if !r.Failed() {
			t.Errorf("the first %d bytes were accepted", n)
		}
	}
}

func TestReaderRefusesMalformedData(t *testing.T) {
	for name, read := range map[string]func(*Reader){
		"leftover bytes":        func(r *Reader) { r.Byte() },
		"more than 16 bits":     func(r *Reader) { r.Uvarint16() },
		"more than 32 bits":     func(r *Reader) { r.Uvarint32() },
		"unknown flags":         func(r *Reader) { r.Flags(1); r.Rest() },
		"count beyond the data": func(r *Reader) { r.Count(1) },
		"bytes beyond the data": func(r *Reader) { r.Next(r.Len() + 1) },
	} {
		r := NewReader(AppendUvarints(nil, 1<<32))
		read(&r)
		if !errors.Is(r.Err(), ErrMalformed) {
			t.Errorf("%s: got %v, want %v", name, r.Err(), ErrMalformed)
		}
	}
}

func TestKeptBytesAreNeverOverwritten(t *testing.T) {
	w := NewWriter(0, nil)
	var got, want [][]byte
	for i := range 200 { // some exceed the rest of their block, and some a whole block
		value := bytes.Repeat([]byte{byte(i)}, i*i*37%(blockMin+500))
		got = append(got, w.Keep(append(w.Buffer(), value...)))
		want = append(want, value)
	}

	for _, value := range got {
		_ = append(value, 0xff)
	}
	if !slices.EqualFunc(got, want, bytes.Equal) {
		t.Error("a value has changed")
	}
}
