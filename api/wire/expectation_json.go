package wire

import (
	"bytes"
	"encoding/json"
)

// MarshalJSON also writes the Min of a service if it is 0, because that says something.
func (x Expectation) MarshalJSON() ([]byte, error) {
	type plain Expectation // without this method
	var value any = plain(x)
	if x.Subject.Kind == SubjectService && x.Min == 0 {
		value = struct {
			plain
			Min int `json:"min"`
		}{plain: plain(x)}
	}

	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false) // the caller's encoder decides
	err := encoder.Encode(value)
	return text.Bytes(), err
}
