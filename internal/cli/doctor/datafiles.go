package doctor

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/raftstore/damage"
	"github.com/rollcall/rollcall/raftstore/datadir"
)

// checkContents verifies the files of a data directory that has all of them.
func checkContents(dir string) (out []finding) {
	for _, part := range []struct {
		name   string
		verify func(dir string) error
	}{
		{"log", datadir.VerifyLog}, // only raft.db says whether there must be a journal
		{"state", datadir.VerifyState},
		{"snapshot", datadir.VerifySnapshot},
	} {
		err := part.verify(dir)
		switch found, damaged := errors.AsType[*damage.Error](err); {
		case err == nil, errors.Is(err, datadir.ErrInUse):
		case damaged && !errors.Is(err, os.ErrPermission):
			out = append(out, finding{verdictFail, "data", strings.TrimSuffix(found.Error(), "; "+found.Remedy), found.Remedy})
		default:
			problem := fmt.Sprintf("the %s in %s cannot be verified: %v", part.name, dir, err)
			return append(out, finding{verdictWarn, "data", problem, "run rollcall doctor as the user that runs the node"})
		}
	}
	if len(out) == 0 {
		return []finding{{verdictOK, "data", dir + " has all its files", ""}}
	}
	return slices.Compact(out) // each part reads node.json
}
