// Package lazyregexp compiles regular expressions at their first use. Every command pays for the
// variables of all packages when it starts, and a count such as {1,253} takes up to a millisecond.
package lazyregexp

import (
	"regexp"
	"sync"
)

// New returns a function that returns the compiled expression, or panics if it is invalid.
func New(expression string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expression) })
}
