package textfile

import (
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"
	"unicode/utf8"
)

func encodeUTF16(text string, order binary.AppendByteOrder) (content []byte) {
	for _, unit := range utf16.Encode([]rune(text)) {
		content = order.AppendUint16(content, unit)
	}
	return content
}

func FuzzDecode(f *testing.F) {
	for _, seed := range []string{"", "a", "a\r\n", "a\ufeffb", "Zürich 東京 🙂", strings.Repeat("東🙂", 1000), "\xff\xfe\x00", "a\x00b\x00"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		_, _ = Normalize([]byte(text)) // must not panic
		if !utf8.ValidString(text) || strings.ContainsAny(text, "\x00\ufffd") {
			return
		}

		marked := "\ufeff" + text
		for _, content := range [][]byte{[]byte(marked), encodeUTF16(marked, binary.LittleEndian), encodeUTF16(marked, binary.BigEndian)} {
			if got, err := Decode(content); err != nil || string(got) != text {
				t.Errorf("%q: got %q, %v, want %q", content, got, err, text)
			}
		}
	})
}

func TestOnlyUTF16IsConverted(t *testing.T) {
	for _, want := range []string{"", "a", "Zürich\r\n", "Z\xfcrich", "Z\ufffdrich"} {
		for _, content := range []string{want, "\ufeff" + want} {
			if got, err := Decode([]byte(content)); err != nil || string(got) != want {
				t.Errorf("%q: got %q, %v, want %q", content, got, err, want)
			}
		}
	}
}

func TestReadRefusesWhatIsNotText(t *testing.T) {
	for name, test := range map[string]struct {
		content string
		want    error
	}{
		"UTF-16LE without a mark": {"a\x00b\x00", errNUL},
		"UTF-16BE without a mark": {"\x00a\x00b", errNUL},
		"UTF-32LE":                {"\xff\xfe\x00\x00a\x00\x00\x00", errNUL},
		"line feed of one byte":   {"\xff\xfea\x00\n", errInvalidUTF16},
		"lone surrogate":          {"\xff\xfe\x00\xd8a\x00", errInvalidUTF16},
	} {
		path := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(path, []byte(test.content), 0o600); err != nil {
			t.Fatal(err)
		}

		got, err := Read(path, MaxSize)
		if !errors.Is(err, test.want) || !strings.Contains(err.Error(), path) {
			t.Errorf("%s: got %q, %v, want the path and %v", name, got, err, test.want)
		}
	}
}

func TestReadNormalizesLinesWithinItsLimit(t *testing.T) {
	path, content := filepath.Join(t.TempDir(), "file"), encodeUTF16("\ufeffa\r\n\ufeffb\rc\n", binary.LittleEndian)
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := Read(path, len(content)); err != nil || string(got) != "a\nb\nc\n" {
		t.Errorf("got %q, %v", got, err)
	}
	if _, err := Read(path, len(content)-1); err == nil {
		t.Error("a file beyond the limit was read")
	}
}
