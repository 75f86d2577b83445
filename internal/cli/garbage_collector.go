package cli

import (
	"os"
	"runtime/debug"
	"slices"
	"time"
)

// Most commands end within a second, and keep nearly all that they allocate. With Go's default,
// even the tree of the commands starts a garbage collection.
const (
	relaxedGCPercent = 400
	relaxedGCTime    = time.Second
)

// RelaxGarbageCollector makes the process collect less often in its first second, unless GOGC is set
// or the command line starts a node, which tunes the collector itself.
func RelaxGarbageCollector(args []string) {
	if os.Getenv("GOGC") != "" || slices.Contains(args, "server") || slices.Contains(args, "dev") {
		return
	}

	usual := debug.SetGCPercent(relaxedGCPercent)
	time.AfterFunc(relaxedGCTime, func() { debug.SetGCPercent(usual) })
}
