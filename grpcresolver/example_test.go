package grpcresolver_test

import (
	"log"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/grpcresolver"
)

func ExampleNewBuilder() {
	conn, err := grpc.NewClient("rollcall:///web?tag=eu",
		grpc.WithResolvers(grpcresolver.NewBuilder(clientsdk.ConfigFromEnv())),
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig":[{"round_robin":{}}]}`),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		log.Fatal(err)
	}
	defer conn.Close()
}
