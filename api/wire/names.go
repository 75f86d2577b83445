package wire

import "strings"

// MaxRoom is the length of a room, in bytes of UTF-8. An owner has at most MaxID.
const MaxRoom = 255

// EscapeOwner returns an owner as an entry of the parameter owner of an HTTP watch, in which a
// comma separates names.
func EscapeOwner(owner string) string { return strings.ReplaceAll(owner, ",", `\,`) }

// SplitOwners returns the names in a comma-separated list. It undoes EscapeOwner.
func SplitOwners(list string) (owners []string) {
	start := 0
	for i := range len(list) + 1 {
		if i == len(list) || list[i] == ',' && !strings.HasSuffix(list[:i], `\`) {
			owners, start = append(owners, strings.ReplaceAll(list[start:i], `\,`, ",")), i+1
		}
	}
	return owners
}
