// Package textfile decodes text files as people save them. Windows PowerShell redirects
// output as UTF-16, and many editors add a byte order mark or carriage returns. Every text
// file that a user gives to rollcall goes through this package.
package textfile

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

const byteOrderMark = '\ufeff'

// MaxSize is the limit for files that have no smaller one, such as settings and certificates.
const MaxSize = 64 << 20

// Read returns the normalized content of a file of at most limit bytes.
func Read(path string, limit int) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	content, err := io.ReadAll(io.LimitReader(f, int64(limit)+1))
	if err != nil {
		return nil, err
	}
	if len(content) > limit {
		return nil, fmt.Errorf("%s is larger than %d bytes: check that it is the right file", path, limit)
	}
	return Normalize(content), nil
}

var normalizer = strings.NewReplacer(string(byteOrderMark), "", "\r\n", "\n", "\r", "\n")

// Normalize is Decode for files that rollcall parses. It also turns all line endings into
// line feeds, and removes the byte order marks that concatenated files have in the middle.
func Normalize(content []byte) []byte {
	text := Decode(content)
	// A tool that takes a UTF-16 file for bytes ends it with a line feed of one byte.
	if cut, ok := bytes.CutSuffix(content, []byte("\n")); ok && !utf8.Valid(text) && utf8.Valid(Decode(cut)) {
		text = append(Decode(cut), '\n')
	}
	return []byte(normalizer.Replace(string(text)))
}

// Decode converts UTF-16 to UTF-8 and removes a leading byte order mark. It returns content
// in any other encoding, and malformed UTF-16, unchanged.
func Decode(content []byte) []byte {
	for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
		if text, ok := decodeUTF16(content, order); ok {
			content = text
			break
		}
	}
	return bytes.TrimPrefix(content, []byte(string(byteOrderMark)))
}

func decodeUTF16(content []byte, order binary.ByteOrder) (text []byte, ok bool) {
	if len(content) == 0 || len(content)%2 != 0 || order.Uint16(content) != byteOrderMark && !beginsWithASCII(content, order) {
		return nil, false
	}
	units := make([]uint16, len(content)/2)
	for i := range units {
		units[i] = order.Uint16(content[2*i:])
	}
	runes := utf16.Decode(units)
	return []byte(string(runes)), !slices.Contains(units, 0) && slices.Equal(utf16.Encode(runes), units)
}

// beginsWithASCII recognizes UTF-16 without a byte order mark by its first four characters.
func beginsWithASCII(content []byte, order binary.ByteOrder) bool {
	for i := 0; i < 8; i += 2 {
		if i >= len(content) || order.Uint16(content[i:]) >= utf8.RuneSelf {
			return false
		}
	}
	return true
}
