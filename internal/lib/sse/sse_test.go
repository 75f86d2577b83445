package sse

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

func readEvents(r io.Reader, limit int) (list []Event, err error) {
	s := NewReader(r, limit)
	for {
		f, err := s.Next()
		if err != nil {
			return list, err
		}
		f.Data = bytes.Clone(f.Data)
		list = append(list, f)
	}
}

func TestEventsAreReadAsTheStandardSays(t *testing.T) {
	long := strings.Repeat("x", 3*bufferSize)
	for _, e := range []struct {
		name, text string
		want       []Event
	}{
		{"one", "event: left\nid: 7\ndata: {}\n\n", []Event{{"left", "7", []byte("{}")}}},
		{"carriage returns", "event: left\r\nid: 7\r\ndata: {}\r\n\r\n", []Event{{"left", "7", []byte("{}")}}},
		{"no space", "event:left\ndata:{}\n\n", []Event{{"left", "", []byte("{}")}}},
		{"only the first space is no data", "data:  {}\n\n", []Event{{"", "", []byte(" {}")}}},
		{"lines are joined", "data: a\ndata\ndata: b\n\n", []Event{{"", "", []byte("a\n\nb")}}},
		{"a comment is nothing", ": hello\n\n:\ndata: a\n: b\n\n", []Event{{"", "", []byte("a")}}},
		{"a field not known is nothing", "retry: 5\nfoo: bar\ndata: a\n\n", []Event{{"", "", []byte("a")}}},
		{"without data it is none", "event: left\nid: 7\n\ndata: a\n\n", []Event{{"", "", []byte("a")}}},
		{"a colon in the value", "data: a: b\n\n", []Event{{"", "", []byte("a: b")}}},
		{"cut off it is none", "data: a\n\ndata: b\n", []Event{{"", "", []byte("a")}}},
		{"longer than the buffer", "data: " + long + "\n\ndata: a\n\n", []Event{{"", "", []byte(long)}, {"", "", []byte("a")}}},
	} {
		for name, r := range map[string]io.Reader{
			"": strings.NewReader(e.text), ", byte by byte": iotest.OneByteReader(strings.NewReader(e.text)),
		} {
			got, err := readEvents(r, 1<<20)
			if !errors.Is(err, io.EOF) || !slices.EqualFunc(got, e.want, sameEvent) {
				t.Errorf("%s%s: %.200q, %v", e.name, name, got, err)
			}
		}
	}
}

func sameEvent(a, b Event) bool {
	return a.Name == b.Name && a.ID == b.ID && bytes.Equal(a.Data, b.Data)
}

func TestEventsAreBounded(t *testing.T) {
	for name, text := range map[string]string{
		"one line":    "data: " + strings.Repeat("x", 10_000),
		"many lines":  strings.Repeat("data: xxxxxxxx\n", 1000),
		"no end":      strings.Repeat("x", 100_000),
		"other lines": strings.Repeat("event: xxxxxxx\n", 1000),
	} {
		if got, err := readEvents(strings.NewReader(text), 9000); !errors.Is(err, ErrTooLarge) || len(got) != 0 {
			t.Errorf("%s: %d events, %v", name, len(got), err)
		}
	}
	within := strings.Repeat("data: "+strings.Repeat("x", 8000)+"\n\n", 100)
	if got, err := readEvents(strings.NewReader(within), 9000); !errors.Is(err, io.EOF) || len(got) != 100 {
		t.Errorf("the bound is for one event: %d events, %v", len(got), err)
	}
}

func TestLongLinesAreNotKept(t *testing.T) {
	s := NewReader(strings.NewReader("data: "+strings.Repeat("x", 1<<20)+"\n\ndata: a\n\n"), 2<<20)
	_, _ = s.Next()
	if _, err := s.Next(); err != nil || max(cap(s.long), cap(s.data)) > bufferSize {
		t.Errorf("%d and %d bytes kept, %v", cap(s.long), cap(s.data), err)
	}
}

func FuzzEvents(f *testing.F) {
	f.Add([]byte("event: left\r\nid: 7\ndata: {}\ndata:b\n\n: c\n\n"))
	f.Add([]byte("data\n\ndata:\n\n\n"))
	f.Fuzz(func(t *testing.T, text []byte) {
		whole, err := readEvents(bytes.NewReader(text), 256)
		split, other := readEvents(iotest.OneByteReader(bytes.NewReader(text)), 256)
		if !slices.EqualFunc(whole, split, sameEvent) || !errors.Is(other, err) {
			t.Errorf("%q %v at once, %q %v byte by byte", whole, err, split, other)
		}
		for _, f := range whole {
			if len(f.Data) > 256 || f.Data == nil {
				t.Errorf("%q", f.Data)
			}
		}
	})
}

func TestOnLineSeesComments(t *testing.T) {
	var lines []string
	r := NewReader(strings.NewReader(": keepalive\r\n\nid: 7\ndata: a\n\n"), 100)
	r.OnLine = func(line []byte) { lines = append(lines, string(line)) }
	if _, err := r.Next(); err != nil || !slices.Equal(lines, []string{": keepalive", "id: 7", "data: a"}) {
		t.Errorf("got %q, %v", lines, err)
	}
}
