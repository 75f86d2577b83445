module github.com/rollcall/rollcall/grpcresolver

go 1.26.0

require (
	github.com/rollcall/rollcall v0.0.0-20261231020751-df22f2605cba
	go.uber.org/goleak v1.3.0
	google.golang.org/grpc v1.85.0
)

require (
	github.com/gorilla/websocket v1.5.3 // indirect
	golang.org/x/net v0.62.0 // indirect
	golang.org/x/sys v0.50.0 // indirect
	golang.org/x/text v0.44.0 // indirect
	google.golang.org/genproto/googleapis/rpc v0.0.0-20260817212433-ac3dfec99bb1 // indirect
	google.golang.org/protobuf v1.36.12 // indirect
)

// Users of this module ignore the replacement and get the version required above. When the
// resolver needs a newer SDK, raise that version; `make test-modules` checks it.
replace github.com/rollcall/rollcall => ../
