// Package grpcresolver lets grpc-go clients find their servers in rollcall. A target names a
// service, and optionally a namespace and tags that an instance must all have:
//
//	rollcall:///web
//	rollcall:///web?ns=shop&tag=eu&tag=v2
//
// The resolver watches the service and gives gRPC every instance that has an address and a
// port and does not drain. It keeps the last addresses while the registry is away. It sets no
// service config, so the client chooses the balancer.
//
// Importing the package registers nothing: pass [NewBuilder] to grpc.WithResolvers.
package grpcresolver

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"google.golang.org/grpc/resolver"

	"github.com/rollcall/rollcall/clientsdk"
)

// Scheme is the scheme of the targets that this package resolves.
const Scheme = "rollcall"

// NewBuilder returns a builder of resolvers that ask the cluster of config. A secured cluster
// wants a reader token for the namespace. Each gRPC channel holds one watch until it is closed or
// idle. A wrong config or target is the error of the channel's calls.
func NewBuilder(config clientsdk.Config) resolver.Builder { return &builder{config} }

type builder struct{ config clientsdk.Config }

func (*builder) Scheme() string { return Scheme }

func (b *builder) Build(target resolver.Target, channel resolver.ClientConn, _ resolver.BuildOptions) (resolver.Resolver, error) {
	query, ns, err := parseTarget(target)
	if err != nil {
		return nil, fmt.Errorf("rollcall: %w; want rollcall:///SERVICE?ns=NAMESPACE&tag=TAG", err)
	}
	config := b.config
	config.Namespace = cmp.Or(ns, config.Namespace)
	client, err := clientsdk.New(config)
	if err != nil {
		return nil, fmt.Errorf("rollcall: %w", err)
	}
	view, err := client.StartView(query)
	if err != nil {
		client.Close()
		return nil, fmt.Errorf("rollcall: %w", err)
	}
	r := &serviceResolver{client: client, view: view, channel: channel}
	r.running.Go(r.updateChannel)
	return r, nil
}

// parseTarget refuses what it does not know, since a mistyped filter would select the wrong
// servers. A target cannot name nodes, so it cannot direct the token to another host.
func parseTarget(target resolver.Target) (query clientsdk.Query, ns string, err error) {
	service := target.Endpoint()
	values, err := url.ParseQuery(target.URL.RawQuery)
	switch {
	case err != nil:
		return query, "", fmt.Errorf("the query of the target: %w", err)
	case target.URL.Host != "":
		return query, "", errors.New("the target has a host, but the nodes belong in Config.Endpoints")
	case service == "" || strings.Contains(service, "/") || target.URL.Fragment != "":
		return query, "", errors.New("the target does not name one service")
	case len(values["ns"]) > 1:
		return query, "", errors.New("the target names several namespaces")
	}
	for name, list := range values {
		if name != "ns" && name != "tag" || slices.Contains(list, "") {
			return query, "", fmt.Errorf("the parameter %q of the target is unknown or empty", name)
		}
	}
	return clientsdk.Query{Service: service, Tags: values["tag"]}, values.Get("ns"), nil
}
