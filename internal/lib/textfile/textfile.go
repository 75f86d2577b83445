// Package textfile decodes text files as people save them. Windows PowerShell redirects
// output as UTF-16, and many editors add a byte order mark or carriage returns. Every text
// file that a user gives to rollcall goes through this package.
package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

const (
	byteOrderMark        = "\ufeff"
	replacementCharacter = "\ufffd"
)

// MaxSize is the limit for files that have no smaller one, such as certificates.
const MaxSize = 64 << 20

var (
	errNUL          = errors.New("it has a NUL byte, so it is binary or UTF-16 without a byte order mark: save it as UTF-8 text")
	errInvalidUTF16 = errors.New("it has the byte order mark of UTF-16, but an invalid character: save it as UTF-8 text")
)

// Read returns the normalized content of a file of at most limit bytes.
func Read(path string, limit int) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return ReadStream(path, f, limit)
}

// ReadStream is Read for an open file or a pipe. Its errors use the name.
func ReadStream(name string, r io.Reader, limit int) ([]byte, error) {
	content, err := io.ReadAll(io.LimitReader(r, int64(limit)+1))
	if err != nil {
		return nil, err
	}
	if len(content) > limit {
		return nil, fmt.Errorf("%s is larger than %d bytes: check that it is the right file, and shorten it", name, limit)
	}

	text, err := Normalize(content)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return text, nil
}

var normalizer = strings.NewReplacer(byteOrderMark, "", "\r\n", "\n", "\r", "\n")

// Normalize is Decode for files that rollcall parses. It also turns all line endings into
// line feeds, and removes the byte order marks that concatenated files have in the middle.
func Normalize(content []byte) ([]byte, error) {
	text, err := Decode(content)
	if err != nil {
		return nil, err
	}
	return []byte(normalizer.Replace(string(text))), nil
}

// Decode removes a leading byte order mark, and converts the rest to UTF-8 if the mark is that
// of UTF-16. It changes no other bytes, so the result need not be valid UTF-8. It refuses text
// with a NUL, and UTF-16 that is malformed or has U+FFFD. Its errors never quote the content.
func Decode(content []byte) ([]byte, error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), content)
	if err != nil {
		return nil, err
	}
	if bytes.Contains(text, []byte{0}) {
		return nil, errNUL
	}

	// The decoder reports malformed UTF-16 only as U+FFFD, which would change a token unnoticed.
	converted := !bytes.HasSuffix(content, text)
	if converted && bytes.Contains(text, []byte(replacementCharacter)) {
		return nil, errInvalidUTF16
	}
	return text, nil
}
