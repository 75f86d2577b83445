package doctor

import (
	"strings"

	"github.com/rollcall/rollcall/api/wire"
)

// checkMailSpace names the nodes whose disks make the cluster refuse mail.
func checkMailSpace(c *wire.Cluster) []finding {
	var nodes []string
	for i := range c.Nodes {
		if c.Nodes[i].BlocksMail {
			nodes = append(nodes, c.Nodes[i].ID)
		}
	}
	if len(nodes) == 0 {
		return nil
	}
	return []finding{{
		verdictFail, "disk", "messages are refused, because the state has reached the capacity of the disk on " + strings.Join(nodes, ", "),
		"start the readers of the mailboxes, discard messages with rollcall mailbox ack, or enlarge the disk to six times the state; " +
			"if little mail is pending, lower --tombstone-age",
	}}
}
