// Package clientsdk is the Go client of rollcall. Most programs use it for one of three jobs.
// Each begins with a [Client]:
//
//	client, err := clientsdk.New(clientsdk.ConfigFromEnv().WithEnvNamespace())
//
// # Run a job in only one process
//
// [Client.Lead] waits for a lock, and ends the function's context before the next holder can
// start. The epoch grows with each holder, so a store can refuse one that was paused.
//
//	err := client.Lead(ctx, "scheduler", func(ctx context.Context, epoch uint64) error {
//		return runJobs(ctx, epoch)
//	})
//
// # Call the instances of a service
//
// [Client.View] keeps a local list of the instances, also while the cluster is unreachable.
// Package [github.com/rollcall/rollcall/clientsdk/balancer] spreads requests over them.
//
//	view, err := client.View(ctx, clientsdk.Query{Service: "web"})
//	transport, err := balancer.New(view, balancer.Config{})
//	web := &http.Client{Transport: transport}
//	response, err := web.Get("http://web/orders")
//
// # Register a service, and stop without failing a request
//
// [Client.Serve] keeps a lease while an HTTP server runs. At SIGTERM it drains, waits for load
// balancers and running requests, and leaves. The program must then exit.
//
//	err := client.Serve(ctx, clientsdk.Registration{Service: "web"}, &http.Server{Addr: ":8080", Handler: handler})
//
// Other programs call [Client.Register], which returns the [Lease], and defer [Lease.Leave].
//
// The folder docs/examples of the repository has these three as whole programs. Package
// [github.com/rollcall/rollcall/clientsdk/rollcalltest] runs a server inside your tests.
//
// # Leases
//
// A lease is renewed every third of its TTL, which this documentation calls T. After a
// failure the next endpoint is asked. If a registered lease expires all the same, it is
// registered again, and the program is told why it was lost. A lock is not acquired again.
// A node may delay a scheduled renewal by up to T/30, so that many share one commit. If many
// renewals of a client are due together, they share one request.
//
// The cluster alone decides which leases are alive. A holder can only know for how long its
// lease is certainly valid: [Lease.Valid] returns false as soon as T has passed since the
// last acknowledged renewal was sent. The time in which the machine sleeps counts too.
//
// # Presence
//
// A lease with an Owner is a device of that person. [Client.Owner] and [Client.Follow] say who
// is online. [Lease.AddChild] registers a lease that needs no heartbeats and ends with its
// parent, such as the membership of a room or a device behind a gateway.
//
// # Other calls
//
// A [Gateway] renews the leases of many devices that cannot send heartbeats to the cluster
// themselves. [Client.Watch] reports every change of leases. [Client.Send] and
// [Client.Inbox] exchange messages. [Client.Alive], [Client.Services], [Client.Lease] and
// [Client.History] read the state of the cluster, and other methods are for operators.
//
// All requests go over HTTP. With Config.Session, leases and messages use one WebSocket
// instead, and HTTP while there is none.
//
// The package imports the standard library, api/wire, gorilla/websocket and golang.org/x/text.
package clientsdk
