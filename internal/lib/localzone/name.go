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
	zone, err := time.LoadLocation(name)
	if err != nil || name == "Local" || name != "" && !unicode.IsUpper(rune(name[0])) { // these differ between machines
		return nil, ErrNotZone
	}
	return zone, nil
}
