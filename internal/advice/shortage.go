// Package advice describes a lack of space and unsafe bootstrap flags, and says how to fix them. Refusals,
// logs, incidents and commands share these texts.
package advice

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/dustin/go-humanize"

	"github.com/rollcall/rollcall/api/wire"
)

// Shortage returns the problem and its cure as one sentence.
func Shortage(s wire.Shortage) string { return ShortageProblem(s) + ": " + ShortageCure(s) }

// ShortageProblem says what is refused, which resource is short, and what takes it.
func ShortageProblem(s wire.Shortage) string {
	resource := fmt.Sprintf("%s (%s)", ShortResource(s), humanize.IBytes(s.SizeBytes))
	taken := "the largest part is " + describePart(s.TakenBy, s.TakenBytes)
	if s.AlsoTakenBy != "" {
		taken += ", followed by " + describePart(s.AlsoTakenBy, s.AlsoTakenBytes)
	}

	switch s.Refuses {
	case "":
		return fmt.Sprintf("%s is running out of space, and %s", resource, taken)
	case wire.RefusesMail:
		return fmt.Sprintf("messages are refused, because %s has no space for them, and %s", resource, taken)
	}
	return fmt.Sprintf("registrations and messages are refused, because %s has no space for them, and %s", resource, taken)
}

// ShortageCure says what an operator can do.
func ShortageCure(s wire.Shortage) string {
	steps := cureOfPart(s.TakenBy) + cureOfPart(s.AlsoTakenBy)
	if steps == "" {
		return enlargement(s)
	}
	return steps + "or " + enlargement(s)
}

// cureOfPart returns the steps that shrink a part, each followed by a comma.
func cureOfPart(takenBy string) string {
	switch takenBy {
	case wire.TakenByMail:
		return "start the readers of the mail, delete it (rollcall mail usage, rollcall mail delete), "
	case wire.TakenByLeases:
		return "end unused leases, "
	case wire.TakenByOtherFiles:
		return "delete other files from that disk, "
	case wire.TakenByOtherMemory:
		return "move clients to other nodes, "
	}
	return ""
}

// OtherFullDisks returns the nodes whose disks are nearly full although no shortage names them. Those
// are the nodes without a vote.
func OtherFullDisks(c *wire.Cluster) (ids []string) {
	for _, n := range c.Nodes {
		isItsDisk := func(s wire.Shortage) bool { return s.Resource == wire.ResourceDisk && s.Node == n.ID }
		if n.DiskFull && !slices.ContainsFunc(c.Shortages, isItsDisk) {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// ShortResource names the resource, as in "the disk of n1".
func ShortResource(s wire.Shortage) string {
	if s.Resource == wire.ResourceMailBytes {
		return "the limit --mail-bytes"
	}
	return "the " + s.Resource + " of " + cmp.Or(s.Node, "a voter")
}

func describePart(takenBy string, bytes uint64) string {
	name := takenBy
	switch takenBy {
	case wire.TakenByMail:
		name = "undelivered mail"
	case wire.TakenByOtherFiles:
		name = "other files"
	case wire.TakenByOtherMemory:
		name = "memory outside the state"
	}
	return fmt.Sprintf("%s (%s)", name, humanize.IBytes(bytes))
}

func enlargement(s wire.Shortage) string {
	switch s.Resource {
	case wire.ResourceMailBytes:
		return "raise --mail-bytes on all voters"
	case wire.ResourceMemory:
		return "give the node more memory"
	}
	return "enlarge the disk"
}
