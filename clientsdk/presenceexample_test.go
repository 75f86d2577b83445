package clientsdk_test

import (
	"context"
	"log"

	"github.com/rollcall/rollcall/clientsdk"
)

func ExampleLease_AddChild() {
	ctx := context.Background()
	client, _ := clientsdk.New(clientsdk.ConfigFromEnv())
	defer client.Close()

	device, err := client.Register(ctx, clientsdk.Registration{Owner: "ann"})
	if err != nil {
		log.Fatal(err)
	}
	seat, err := device.AddChild(ctx, clientsdk.ChildRegistration{
		Service: "lobby", Meta: map[string]string{"name": "Ann"},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer seat.Leave(ctx)

	_, err = seat.Update(ctx, clientsdk.MergeMeta(map[string]string{"page": "3"}))
	if err != nil {
		log.Fatal(err)
	}
}

func ExampleLease_AddChildren() {
	ctx := context.Background()
	client, _ := clientsdk.New(clientsdk.ConfigFromEnv())
	defer client.Close()
	gateway, _ := client.Register(ctx, clientsdk.Registration{ID: "gateway-1"})
	serials := []string{"a41", "a42"}

	var regs []clientsdk.ChildRegistration
	for _, serial := range serials {
		regs = append(regs, clientsdk.ChildRegistration{ID: "sensor-" + serial, Service: "sensor"})
	}
	sensors, err := gateway.AddChildren(ctx, regs)
	if sensors == nil {
		log.Fatal(err) // ctx or the gateway's lease has ended
	}
	for _, sensor := range sensors {
		if err := sensor.Err(); err != nil {
			log.Printf("%s was refused: %v", sensor.ID(), err)
		}
	}
}

func ExampleClient_Follow() {
	ctx := context.Background()
	client, _ := clientsdk.New(clientsdk.ConfigFromEnv())
	defer client.Close()

	for friend, err := range client.Follow(ctx, "bob", "auth0|5f7c") {
		if err != nil {
			log.Fatal(err) // ctx has ended, or the watch was refused
		}
		log.Printf("%s online: %t", friend.Owner, friend.Online)
	}
}
