package access

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/command"
)

// otherNodesTimeout limits the wait for the other nodes, which a firewall may hide.
const otherNodesTimeout = 2 * time.Second

// tokenList is the result of rollcall token list.
type tokenList struct {
	Tokens []wire.Token `json:"tokens"`
	// UsesComplete says that every node has reported its uses. Otherwise a token may have been used after its UsedAt.
	UsesComplete bool `json:"uses_complete"`
}

// addUsesOnOtherNodes gives each token its last use on any node. A node knows only the uses by its own clients.
func (l *tokenList) addUsesOnOtherNodes(ctx context.Context, r *command.Client, config clientsdk.Config, asked string) {
	ctx, cancel := context.WithTimeout(ctx, otherNodesTimeout)
	defer cancel()

	cluster, _, err := command.RequestJSON[wire.Cluster](ctx, r, command.Request{Path: wire.PathCluster})
	if err != nil {
		return
	}

	others := slices.DeleteFunc(cluster.Nodes, func(n wire.Node) bool { return n.ID == asked })
	lists := make([][]wire.Token, len(others))
	var requests sync.WaitGroup
	for i := range others {
		requests.Go(func() { lists[i] = tokensOf(ctx, config, &others[i]) })
	}
	requests.Wait()

	// A node that reports uses has at least that of this request.
	l.UsesComplete = true
	used := map[string]wire.Time{}
	for _, list := range append(lists, l.Tokens) {
		l.UsesComplete = l.UsesComplete && slices.ContainsFunc(list, func(t wire.Token) bool { return t.UsedAt != 0 })
		for _, t := range list {
			used[t.ID] = max(used[t.ID], t.UsedAt)
		}
	}
	for i := range l.Tokens {
		l.Tokens[i].UsedAt = used[l.Tokens[i].ID]
	}
}

// tokensOf returns the list of one node, or nil.
func tokensOf(ctx context.Context, config clientsdk.Config, n *wire.Node) []wire.Token {
	if n.HTTPAddr == "" {
		return nil
	}

	config.Endpoints, config.Retry.Tries = []string{"https://" + n.HTTPAddr}, 1 // a node with tokens has TLS
	r, err := command.NewClient(config)
	if err != nil {
		return nil
	}
	defer r.Close()

	list, _, err := command.RequestJSON[wire.Tokens](ctx, r, command.Request{Path: wire.PathTokens})
	if err != nil {
		return nil
	}
	return list.Tokens
}
