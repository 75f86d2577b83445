// Command resolver registers a gRPC server, calls it by its service name, and prints its health.
package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/grpcresolver"
)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	server := grpc.NewServer()
	grpc_health_v1.RegisterHealthServer(server, health.NewServer())
	go server.Serve(listener)

	client, err := clientsdk.New(clientsdk.ConfigFromEnv())
	check(err)
	_, err = client.Register(ctx, clientsdk.Registration{ID: "web-1", Service: "web", Address: listener.Addr().String()})
	check(err)

	conn, err := grpc.NewClient("rollcall:///web",
		grpc.WithResolvers(grpcresolver.NewBuilder(clientsdk.ConfigFromEnv())),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	check(err)
	response, err := grpc_health_v1.NewHealthClient(conn).Check(ctx, &grpc_health_v1.HealthCheckRequest{}, grpc.WaitForReady(true))
	check(err)
	fmt.Println(response.Status)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
