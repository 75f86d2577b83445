package snapshot

import (
	"bytes"
	"slices"
)

// The text around the leases of a wire.Snapshot in JSON, as encodePart and encodeLeases write it.
const (
	beforeLeases = `"leases":[`
	afterLeases  = `],"more":`
)

// Cut returns a shorter part with the leases that begin at the offset from of Raw, or with the first
// ones for 0. It has at most size bytes, unless a single lease needs more. next is the offset
// of the remaining leases, or 0 if none remain. A part in CBOR, or of owners, is returned whole.
//
// Cutting the encoded text lets clients on different links share the part.
func (p *Part) Cut(from, size int) (raw []byte, next int) {
	head, _, isList := bytes.Cut(p.Raw, []byte(beforeLeases))
	if !isList || p.Raw[0] != '{' {
		return p.Raw, 0
	}
	start := len(head) + len(beforeLeases)
	from = max(from, start)
	size -= start + len(afterLeases+"false}")

	end := endOfItem(p.Raw, from)
	for p.Raw[end] == ',' {
		further := endOfItem(p.Raw, end+1)
		if further-from > size {
			return slices.Concat(p.Raw[:start], p.Raw[from:end], []byte(afterLeases+"true}")), end + 1
		}
		end = further
	}
	return slices.Concat(p.Raw[:start], p.Raw[from:]), 0
}

// endOfItem returns the offset of the comma or bracket that follows the item at i in a valid JSON array.
func endOfItem(text []byte, i int) int {
	for depth, inString := 0, false; ; i++ {
		switch c := text[i]; {
		case inString && c == '\\':
			i++
		case c == '"':
			inString = !inString
		case inString:
		case depth == 0 && (c == ',' || c == ']'):
			return i
		case c == '{' || c == '[':
			depth++
		case c == '}' || c == ']':
			depth--
		}
	}
}
