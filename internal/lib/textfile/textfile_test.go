package textfile

import (
	"encoding/binary"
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
	for _, seed := range []string{"", "a\r\n", "Zürich 東京 🙂", "\xff\xfe\x00", "a\x00b\x00"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		Normalize([]byte(text))
		if !utf8.ValidString(text) || strings.Contains(text, "\x00") {
			return
		}
		text = "key: " + text
		for _, saved := range []string{text, "\ufeff" + text} {
			for _, content := range [][]byte{[]byte(saved), encodeUTF16(saved, binary.LittleEndian), encodeUTF16(saved, binary.BigEndian)} {
				if got := Decode(content); string(got) != text {
					t.Errorf("%q gave %q", content, got)
				}
			}
		}
	})
}

func TestUTF16MayEndInALineFeedOfOneByte(t *testing.T) {
	for _, order := range []binary.AppendByteOrder{binary.LittleEndian, binary.BigEndian} {
		if got := Normalize(append(encodeUTF16("\ufeffsecret", order), '\n')); string(got) != "secret\n" {
			t.Errorf("%v: got %q", order, got)
		}
	}
}

func TestOtherContentIsUnchanged(t *testing.T) {
	for _, content := range []string{"", "Z\xfcrich", "a\x00b\x00", "\xff\xfea", "\xff\xfe\x00\xd8a\x00", "\xff\xfe\x00\x00a\x00\x00\x00"} {
		if got := Decode([]byte(content)); string(got) != content {
			t.Errorf("%q gave %q", content, got)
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
