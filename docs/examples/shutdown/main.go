// Shutdown serves HTTP as an instance of the service web, and stops without failing a request.
package main

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
)

func main() {
	client, err := clientsdk.New(clientsdk.ConfigFromEnv())
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	hello := func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "hello from process", os.Getpid()) }
	if err := serve(context.Background(), client, http.HandlerFunc(hello)); err != nil {
		log.Fatal(err)
	}
}

// serve handles requests on a free port until a signal arrives, ctx ends, or the lease is lost for good.
func serve(ctx context.Context, client *clientsdk.Client, handler http.Handler) error {
	server := &http.Server{Addr: "127.0.0.1:0", Handler: handler, ReadHeaderTimeout: 5 * time.Second}
	return client.Serve(ctx, clientsdk.Registration{Service: "web"}, server)
}
