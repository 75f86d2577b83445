package localzone

import (
	"errors"
	"time"
	_ "time/tzdata" // for machines and images without zone files
	"unicode"
)

// ErrNotZone is the error of Load.
var ErrNotZone = errors.New("want the name of a time zone, such as Europe/Berlin or UTC")

// Load returns the zone with a name that means the same on all machines. The empty name is UTC.
func Load(name string) (*time.Location, error) {
	isLocal := name == "Local" || name != "" && !unicode.IsUpper(rune(name[0])) // such as localtime or posixrules

	zone, err := time.LoadLocation(name)
	if err != nil || isLocal {
		return nil, ErrNotZone
	}
	return zone, nil
}
