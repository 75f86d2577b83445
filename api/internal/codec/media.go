package codec

import (
	"bytes"
	"encoding/json"
	"mime"
	"slices"
	"strconv"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
)

// Media is the encoding of a body.
type Media uint8

const (
	NoMedia Media = iota
	JSON
	CBOR
	Beats // application/vnd.rollcall.beats
)

// MediaOf returns the encoding that a Content-Type names, NoMedia for one that this
// server does not read.
func MediaOf(contentType string) Media {
	if contentType == wire.TypeJSON {
		return JSON
	}
	base, params, err := mime.ParseMediaType(contentType)
	if err != nil {
		return NoMedia
	}
	if charset, ok := params["charset"]; ok && !strings.EqualFold(charset, "utf-8") {
		return NoMedia
	}
	switch base {
	case wire.TypeJSON:
		return JSON
	case wire.TypeCBOR:
		return CBOR
	case wire.TypeBeats:
		return Beats
	}
	return NoMedia
}

// WantsCBOR tells whether an Accept header prefers CBOR to JSON. With equal weights the
// first one counts.
func WantsCBOR(accept []string) bool {
	if len(accept) == 0 || len(accept) == 1 && (accept[0] == "*/*" || accept[0] == wire.TypeJSON) {
		return false
	}
	return Preferred(accept, wire.TypeCBOR, wire.TypeJSON) == wire.TypeCBOR
}

// Preferred returns the type to which an Accept header gives the greatest weight, the
// first one of equals, "" when it names none of them.
func Preferred(accept []string, types ...string) (best string) {
	var most float64
	for _, line := range accept {
		for item := range strings.SplitSeq(line, ",") {
			base, params, err := mime.ParseMediaType(item)
			if err != nil || !slices.Contains(types, base) {
				continue
			}
			if q := qualityOf(params); q > most {
				best, most = base, q
			}
		}
	}
	return best
}

func qualityOf(params map[string]string) float64 {
	text, ok := params["q"]
	if !ok {
		return 1
	}
	q, err := strconv.ParseFloat(text, 64)
	if err != nil || q > 1 {
		return 0
	}
	return q
}

// Decode decodes a whole body.
func Decode(body []byte, m Media) (Value, error) {
	return decodeAs(body, m, MaxDepth)
}

// DecodeDeep decodes a body that has a message in it, whose values may be nested more
// deeply.
func DecodeDeep(body []byte, m Media) (Value, error) {
	return decodeAs(body, m, messageDepth)
}

func decodeAs(body []byte, m Media, deepest int) (Value, error) {
	defer takeTurn(body)()
	if m == CBOR {
		return DecodeCBOR(body, deepest)
	}
	return DecodeJSON(body, deepest)
}

// CBORForm is an answer that has a different struct for CBOR.
type CBORForm interface{ InCBOR() (any, error) }

// EncodeCBOR encodes the body of a response as CBOR.
func EncodeCBOR(body any) ([]byte, error) {
	if f, ok := body.(CBORForm); ok {
		var err error
		if body, err = f.InCBOR(); err != nil {
			return nil, err
		}
	}
	return MarshalCBOR(body)
}

// EncodeJSON encodes the body of a response as one line of JSON, without escaping HTML.
func EncodeJSON(body any) ([]byte, error) {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	err := enc.Encode(body)
	return b.Bytes(), err
}

// EncodeJSONValue is EncodeJSON without the newline at the end.
func EncodeJSONValue(body any) ([]byte, error) {
	b, err := EncodeJSON(body)
	return bytes.TrimSuffix(b, []byte("\n")), err
}
