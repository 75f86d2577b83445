package peer

import (
	"errors"
	"net"
	"strings"
)

// HandlePredecessorDial sets a function that is called when the Raft of another cluster dials
// this port for an earlier incarnation of this node. Raft dials only the servers in its
// configuration, so that cluster lists this node's name and address. A port with a secret
// reports only authenticated diallers, in every mode. Close waits for f.
func (p *Port) HandlePredecessorDial(f func(from Identity)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.onPredecessor = f
}

// wantsPredecessor says whether the Raft of another cluster expects another incarnation of node.
func (h hello) wantsPredecessor(node Identity) bool {
	name, incarnation, _ := strings.Cut(h.Want, "/")
	return h.kind == kindRaft && name == node.Node && incarnation != node.Incarnation &&
		h.From.ClusterID != "" && h.From.ClusterID != node.ClusterID
}

func (p *Port) reportPredecessorDial(conn net.Conn, h hello, self Identity) {
	if _, authenticated := conn.(*secureConn); !h.wantsPredecessor(self) || p.peers != nil && !authenticated {
		return
	}
	p.mu.Lock()
	report := p.onPredecessor
	p.mu.Unlock()
	if report != nil {
		report(h.From)
	}
}

// isRefusedBySuccessor says whether the expected node has refused h because it has a new data
// directory and belongs to another cluster.
func isRefusedBySuccessor(h hello, err error) bool {
	refusal, ok := errors.AsType[*RefusedError](err)
	return ok && refusal.By.ClusterID != "" && h.wantsPredecessor(refusal.By)
}
