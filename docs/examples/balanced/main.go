// Balanced calls the service web twice per second, and spreads the requests over its instances.
package main

import (
	"context"
	"io"
	"log"
	"net/http"
	"os"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/balancer"
)

func main() {
	client, err := clientsdk.New(clientsdk.ConfigFromEnv())
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	web, err := connect(context.Background(), client)
	if err != nil {
		log.Fatal(err)
	}
	for range time.Tick(500 * time.Millisecond) {
		if err := call(web, os.Stdout); err != nil {
			log.Print(err)
		}
	}
}

// connect returns an HTTP client for http://web/, which works until client is closed.
func connect(ctx context.Context, client *clientsdk.Client) (*http.Client, error) {
	view, err := client.View(ctx, clientsdk.Query{Service: "web"}) // it keeps its list during an outage
	if err != nil {
		return nil, err
	}
	transport, err := balancer.New(view, balancer.Config{ResponseTimeout: 3 * time.Second}) // leaves time for a retry
	if err != nil {
		return nil, err
	}
	return &http.Client{Transport: transport, Timeout: 10 * time.Second}, nil
}

func call(web *http.Client, out io.Writer) error {
	response, err := web.Get("http://web/") // if one instance fails, the next one gets the request
	if err != nil {
		return err
	}
	defer response.Body.Close()
	_, err = io.Copy(out, response.Body)
	return err
}
