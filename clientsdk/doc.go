// Package clientsdk is the Go client of rollcall. A process needs one [Client]:
//
//	client, err := clientsdk.New(clientsdk.ConfigFromEnv())
//	defer client.Close()
//
// # Be found
//
// A lease says that its holder is alive. [Client.Serve] keeps one while an HTTP server runs, and
// stops at SIGTERM without failing a request:
//
//	err := client.Serve(ctx, clientsdk.Registration{Service: "web"}, &http.Server{Addr: ":8080", Handler: handler})
//
// Any other program calls [Client.Register]. A lease that ends without [Lease.Leave] raises an alert.
//
//	lease, err := client.Register(ctx, clientsdk.Registration{Service: "worker"})
//	defer lease.Leave(context.Background())
//
// # Find a service
//
// [Client.View] keeps a local list of the instances. Package balancer spreads requests over them:
//
//	view, err := client.View(ctx, clientsdk.Query{Service: "web"})
//	transport, err := balancer.New(view, balancer.Config{})
//	web := &http.Client{Transport: transport}
//	response, err := web.Get("http://web/orders")
//
// # Let only one run
//
// [Client.Lead] waits for a lock, and ends the function's context before the next holder can
// start. The epoch grows with each holder, so a store can refuse one that was paused.
//
//	err := client.Lead(ctx, "scheduler", func(ctx context.Context, epoch uint64) error {
//		return runJobs(ctx, epoch)
//	})
//
// To serve and lead, call Lead in a goroutine, give both the context of [os/signal.NotifyContext],
// and wait for both.
//
// # Send and read mail
//
// Each id has a mailbox, which outlasts its leases. [Client.Send] writes to one, and
// [Client.SendToService] to those of all instances. The holder reads it with [Client.Inbox], or with
// the option [ServeInbox]. Set Registration.ID to find the same mailbox after a restart.
//
// # See who is online
//
// A lease with an Owner is a device of that person, and [Lease.AddChild] joins a room.
// [Client.Follow] says who is online. [SignTicket] lets a user's browser in.
//
// # Hear when something dies
//
// [Client.Watch] delivers each change of leases. A periodic job calls [Client.Ping], and raises an
// alert when it is overdue.
//
// # Contexts and errors
//
// The context of Register, Acquire or View bounds only the wait; the result lasts until you end it.
// Leases, locks, views and inboxes retry through outages. Other calls fail after a few attempts.
//
// [errors.Is] says what happened: it matches [ErrLockLost] and the like, and the cluster's refusals,
// such as [wire.CodeIDTaken]. [errors.As] finds the details in a [*wire.Problem] or a [*LostError].
//
// # Other packages
//
//   - [github.com/rollcall/rollcall/api/wire]: the types that the cluster sends
//   - [github.com/rollcall/rollcall/clientsdk/balancer]: HTTP load balancing
//   - [github.com/rollcall/rollcall/clientsdk/admin]: the calls of operators
//   - [github.com/rollcall/rollcall/clientsdk/rollcalltest]: a node for your tests
//
// The repository's folder docs/examples has whole programs.
package clientsdk
