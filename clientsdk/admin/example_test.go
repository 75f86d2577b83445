package admin_test

import (
	"context"
	"log"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
)

// After a fix of its handler, a worker gets its failed mail again.
func Example() {
	client, err := clientsdk.New(clientsdk.ConfigFromEnv())
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	ctx := context.Background()
	operator := admin.New(client)
	for letter, err := range operator.DeadLetters(ctx, "worker-1") {
		if err != nil {
			log.Print(err)
			return
		}

		if _, err := operator.Requeue(ctx, "worker-1", letter.ID); err != nil {
			log.Printf("requeue %s: %v", letter.ID, err)
		}
	}
}
