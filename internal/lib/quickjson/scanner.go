package quickjson

import (
	"encoding/json"
	"strings"
	"unicode/utf8"
)

const (
	maxDepth  = 100 // of lists and objects; it bounds the stack
	maxDigits = 18  // so many always fit into an int64
)

// scanner reads the tokens of a text. A method that returns false has met something invalid or
// unusual. Unless its comment says otherwise, the position is then undefined.
type scanner struct {
	data  []byte
	at    int
	depth int
}

// peek skips white space, and returns the next byte, or 0 at the end.
func (s *scanner) peek() byte {
	for ; s.at < len(s.data); s.at++ {
		b := s.data[s.at]
		if b > ' ' || !isSpace(b) {
			return b
		}
	}
	return 0
}

func isSpace(b byte) bool { return strings.IndexByte(" \n\t\r", b) >= 0 }

func isDigit(b byte) bool { return '0' <= b && b <= '9' }

func (s *scanner) isAtEnd() bool {
	s.peek()
	return s.at == len(s.data)
}

// take reads a byte if it comes next, and otherwise reads nothing.
func (s *scanner) take(b byte) bool {
	if s.peek() != b {
		return false
	}

	s.at++
	return true
}

// takeWord reads a word if it comes next, and otherwise reads nothing.
func (s *scanner) takeWord(word string) bool {
	s.peek()
	end := s.at + len(word)
	if end > len(s.data) || string(s.data[s.at:end]) != word {
		return false
	}

	s.at = end
	return true
}

// readNatural reads the digits of a number without a sign, and otherwise reads nothing. If a
// fraction follows, the next token is invalid.
func (s *scanner) readNatural() (n int64, ok bool) {
	first := s.peek()
	digits := 0
	for _, b := range s.data[s.at:] {
		if !isDigit(b) {
			break
		}
		n = n*10 + int64(b-'0')
		digits++
	}

	hasLeadingZero := first == '0' && digits > 1
	if digits == 0 || digits > maxDigits || hasLeadingZero {
		return 0, false
	}

	s.at += digits
	return n, true
}

// readString reads a string and returns its value, which may share memory with the text.
func (s *scanner) readString() (value []byte, ok bool) {
	if !s.take('"') {
		return nil, false
	}

	rest := s.data[s.at:]
	var bits byte // of all bytes so far
	for i, b := range rest {
		if b == '"' && (bits < utf8.RuneSelf || utf8.Valid(rest[:i])) {
			s.at += i + 1
			return rest[:i], true
		}
		if b == '"' || b == '\\' || b < ' ' {
			break
		}
		bits |= b
	}
	return s.readUnusualString()
}

// readUnusualString reads the rest of a string with escapes or invalid UTF-8, after its first quote.
func (s *scanner) readUnusualString() (value []byte, ok bool) {
	start := s.at - 1
	for ; s.at < len(s.data); s.at++ {
		switch s.data[s.at] {
		case '\\':
			s.at++
		case '"':
			s.at++
			var text string
			err := json.Unmarshal(s.data[start:s.at], &text)
			return []byte(text), err == nil
		}
	}
	return nil, false
}

// readKey reads the name of a member, and its colon.
func (s *scanner) readKey() (key []byte, ok bool) {
	key, ok = s.readString()
	return key, ok && s.take(':')
}

// readList reads an array or an object, and calls readItem for each element or member.
func (s *scanner) readList(opening, closing byte, readItem func() bool) bool {
	if s.depth == maxDepth || !s.take(opening) {
		return false
	}
	if s.take(closing) {
		return true
	}

	s.depth++
	for readItem() {
		if !s.take(',') {
			s.depth--
			return s.take(closing)
		}
	}
	return false
}

// readRaw reads any valid value, and returns its text.
func (s *scanner) readRaw() (raw []byte, ok bool) {
	s.peek()
	start := s.at
	if !s.skipValue() {
		return nil, false
	}
	return s.data[start:s.at], true
}

func (s *scanner) skipValue() bool {
	switch s.peek() {
	case '{':
		return s.readList('{', '}', s.skipMember)
	case '[':
		return s.readList('[', ']', s.skipValue)
	case '"':
		_, ok := s.readString()
		return ok
	case 't', 'f', 'n':
		return s.takeWord("true") || s.takeWord("false") || s.takeWord("null")
	default:
		return s.skipNumber()
	}
}

func (s *scanner) skipMember() bool {
	_, ok := s.readKey()
	return ok && s.skipValue()
}

func (s *scanner) skipNumber() bool {
	start := s.at
	_, isNatural := s.readNatural()

	for s.at < len(s.data) && strings.IndexByte("0123456789+-.eE", s.data[s.at]) >= 0 {
		isNatural = false
		s.at++
	}
	return isNatural || json.Valid(s.data[start:s.at])
}
