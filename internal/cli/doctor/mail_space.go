package doctor

import (
	"fmt"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
)

const (
	metricMailBytes = "rollcall_mail_bytes"
	metricMailLimit = "rollcall_mail_limit_bytes"

	mailNearlyFull = 0.8 // as in the alert RollcallMailNearlyFull

	deleteMailAdvice = "see who uses the space with rollcall mail usage and free it with rollcall mail delete"
)

// readMailShare returns the part of --mail-bytes that is in use, or 0 if the node does not say.
func readMailShare(m metricFamilies) float64 {
	if limit := m.gauge(metricMailLimit); limit > 0 {
		return m.gauge(metricMailBytes) / limit
	}
	return 0
}

// checkMailLimit warns before all messages are refused for --mail-bytes.
func (e *examination) checkMailLimit() []finding {
	var share float64
	for _, v := range e.nodes {
		share = max(share, v.mailShare)
	}
	if share <= mailNearlyFull {
		return nil
	}
	return []finding{{
		verdictWarn, "mail", fmt.Sprintf("mail takes %.0f %% of --mail-bytes; at 100 %% all messages are refused", 100*share),
		deleteMailAdvice + ", or raise the setting on all voters",
	}}
}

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
		"start the readers of the mailboxes, " + deleteMailAdvice + ", or enlarge the disk to six times the state; " +
			"if little mail is pending, lower --event-bytes, --certificate-max or --tombstone-age",
	}}
}
