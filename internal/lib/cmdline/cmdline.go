// Package cmdline keeps the arguments of a command out of the errors that others read.
//
// The error of a start names the program. That name has the arguments, and their passwords,
// if somebody wrote a whole command line where one word belongs.
package cmdline

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
	"unicode"
)

// Hidden stands for a word that may have a secret.
const Hidden = "(hidden)"

var plainName = regexp.MustCompile(`^([A-Za-z]:)?[\pL\pN_./\\+~-]*$`)

// IsPlainName reports whether a word is only the name or the path of a program, so that it may be shown.
func IsPlainName(word string) bool { return plainName.MatchString(word) }

// Cause returns the innermost error of a failed start, which does not name the program.
func Cause(err error) error {
	for errors.Unwrap(err) != nil {
		err = errors.Unwrap(err)
	}
	return err
}

// Hide removes from the output of a failed start the words of args that look like command lines.
// It is for a command that another program starts, such as env, timeout or a container runtime.
func Hide(output string, args []string) string {
	for i, word := range args {
		if i == 0 && !IsPlainName(word) || strings.ContainsFunc(strings.TrimSpace(word), unicode.IsSpace) {
			quoted := strconv.Quote(word)
			output = strings.NewReplacer(word, Hidden, quoted[1:len(quoted)-1], Hidden).Replace(output)
		}
	}
	return output
}
