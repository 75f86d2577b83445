// Command sdk registers a lease and prints who is alive.
package main

import (
	"context"
	"fmt"
	"log"

	"github.com/rollcall/rollcall/clientsdk"
)

func main() {
	ctx := context.Background()
	client, err := clientsdk.New(clientsdk.ConfigFromEnv())
	check(err)
	_, err = client.Register(ctx, clientsdk.Registration{ID: "worker-1", Service: "worker"})
	check(err)
	page, err := client.Alive(ctx, clientsdk.Query{Service: "worker"})
	check(err)
	for _, lease := range page.Alive {
		fmt.Println(lease.ID)
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
