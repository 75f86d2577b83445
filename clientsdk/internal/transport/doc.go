// Package transport carries the SDK's requests to the nodes of a cluster. It knows which requests
// may be repeated and which go first, but nothing of leases, locks or mailboxes.
//
// A [Client] sends a [Call] in one of four ways:
//
//   - [Client.Send] tries one endpoint after another, until there is a definite response.
//   - A [Retrier] makes single tries for a caller that paces them, and accepts late responses.
//   - [Client.OpenEventStream] opens a stream of server-sent events.
//   - [Client.Bulk] streams a large body.
//
// A try takes an endpoint from a [Rotation] (endpoints.go), waits at the node's gate (gate.go), and
// goes over HTTP (http.go) or the WebSocket (session.go) with the current [Credentials]. If it takes
// too long, the next try begins beside it (hedge.go). Nodes that freeze are found by monitor.go.
package transport
