package localzone

import (
	"encoding/binary"
	"regexp"
	"time"
)

// The parts of a POSIX rule, such as CET-1CEST,M3.5.0,M10.5.0/3.
const (
	ruleName   = `([A-Za-z]{3,}|<[-+\w]{3,}>)`
	ruleOffset = `[-+]?([01]?\d|2[0-4])(:[0-5]\d){0,2}`
	ruleChange = `,(M([1-9]|1[0-2])\.[1-5]\.[0-6]|J?\d{1,3})(/[-+]?\d{1,3}(:[0-5]\d){0,2})?`
)

var posixRule = regexp.MustCompile(`^` + ruleName + ruleOffset + `(` + ruleName + `(` + ruleOffset + `)?((` + ruleChange + `){2})?)?$`)

// FromRule returns the zone that a POSIX rule describes, or nil if the text is no rule.
func FromRule(rule string) *time.Location {
	if !posixRule.MatchString(rule) {
		return nil
	}

	zone, _ := time.LoadLocationFromTZData(rule, encodeRule(rule)) // nil after an error
	return zone
}

// encodeRule returns a zone file (RFC 8536) that has nothing but a rule. Package time reads rules only from there.
func encodeRule(rule string) []byte {
	const headerBytes, typeCountAt, charCountAt = 44, 36, 40

	block := make([]byte, headerBytes)
	copy(block, "TZif2")
	binary.BigEndian.PutUint32(block[typeCountAt:], 1)
	binary.BigEndian.PutUint32(block[charCountAt:], 1)
	block = append(block, 0, 0, 0, 0, 0, 0, 0) // one type without an offset, and its empty name

	return []byte(string(block) + string(block) + "\n" + rule + "\n")
}
