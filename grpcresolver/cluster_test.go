package grpcresolver

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/peer"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// startServer returns the port of a gRPC server. It runs until the test ends, so only the
// resolver can take calls away from it.
func startServer(t *testing.T) int {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	server := grpc.NewServer()
	healthpb.RegisterHealthServer(server, health.NewServer())
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	return l.Addr().(*net.TCPAddr).Port
}

func openChannel(t *testing.T, config clientsdk.Config, target string) *grpc.ClientConn {
	conn, err := grpc.NewClient(target,
		grpc.WithResolvers(NewBuilder(config)),
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig":[{"round_robin":{}}]}`),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	return conn
}

// callServers makes six calls and returns the ports that answered, sorted.
func callServers(conn *grpc.ClientConn) ([]int, error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	ports := map[int]bool{}
	for range 6 {
		var p peer.Peer
		if _, err := healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{}, grpc.Peer(&p)); err != nil {
			return nil, err
		}
		ports[p.Addr.(*net.TCPAddr).Port] = true
	}
	return slices.Sorted(maps.Keys(ports)), nil
}

func awaitServers(t *testing.T, conns []*grpc.ClientConn, want ...int) {
	t.Helper()
	slices.Sort(want)
	for _, conn := range conns {
		retry(t, time.Minute, func() error {
			got, err := callServers(conn)
			if err == nil && !slices.Equal(got, want) {
				return fmt.Errorf("ports %v answered, want %v", got, want)
			}
			return err
		})
	}
}

func awaitCallError(t *testing.T, conn *grpc.ClientConn, want string) {
	t.Helper()
	retry(t, time.Minute, func() error {
		if _, err := callServers(conn); err == nil || !strings.Contains(err.Error(), want) {
			return fmt.Errorf("%s: error %v, want %q", conn.Target(), err, want)
		}
		return nil
	})
}

// keepCalling fails the test if a call fails before stop is called.
func keepCalling(t *testing.T, conn *grpc.ClientConn) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var calling sync.WaitGroup
	calling.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
			if _, err := callServers(conn); err != nil {
				t.Errorf("a call failed while an instance was alive: %v", err)
				return
			}
		}
	})
	t.Cleanup(calling.Wait)
	return func() { cancel(); calling.Wait() }
}

func grantLease(t *testing.T, client *clientsdk.Client, id string, port int, tag string, ttl time.Duration) (epoch uint64) {
	registration := wire.Registration{Service: "web", Address: "127.0.0.1", Port: port, Tags: []string{tag}, TTLMS: ttl.Milliseconds()}
	retry(t, time.Minute, func() error {
		grant, err := client.Grant(t.Context(), id, registration, clientsdk.GrantOptions{})
		if err == nil {
			epoch = grant.Epoch
		}
		return err
	})
	return epoch
}

func drainLease(t *testing.T, client *clientsdk.Client, id string, epoch uint64) {
	retry(t, time.Minute, func() error {
		_, err := admin.New(client).Drain(t.Context(), id, epoch)
		return err
	})
}

// followLifeOfInstance lets an instance appear, drain and die beside a steady one, and logs
// how long after the request, or after the TTL, the calls of all channels showed it.
func followLifeOfInstance(t *testing.T, when string, client *clientsdk.Client, conns []*grpc.ClientConn, steady int) {
	const ttl = 500 * time.Millisecond
	port, began := startServer(t), time.Now()
	epoch := grantLease(t, client, "brief", port, "eu", time.Hour)
	awaitServers(t, conns, steady, port)
	appears, began := time.Since(began), time.Now()
	drainLease(t, client, "brief", epoch)
	awaitServers(t, conns, steady)
	drains := time.Since(began)
	grantLease(t, client, "brief", port, "eu", time.Hour)
	awaitServers(t, conns, steady, port)
	began = time.Now()
	grantLease(t, client, "brief", port, "eu", ttl)
	awaitServers(t, conns, steady)
	t.Logf("%s: appears after %d ms, drains after %d ms, is gone %d ms after its TTL",
		when, appears.Milliseconds(), drains.Milliseconds(), (time.Since(began) - ttl).Milliseconds())
}

func TestClientsFollowServiceThroughKillOfLeader(t *testing.T) {
	binary := clustertest.Build(t, "..")
	t.Run("open", func(t *testing.T) { followService(t, newCluster(t, binary).Start()) })
	t.Run("secured", func(t *testing.T) { followService(t, newCluster(t, binary).Secure().Start()) })
}

func followService(t *testing.T, c *clustertest.Cluster) {
	const target, noServers = "rollcall:///web?ns=shop&tag=eu", "no children to pick from"
	config := clientsdk.Config{Endpoints: c.Addrs(), Token: c.AdminToken}
	admin, reader := config, config
	admin.Namespace = "shop"
	reader.Namespace = "staging" // that of the target wins
	client, err := clientsdk.New(admin)
	must(t, err)
	defer client.Close()
	awaitLeader(t, c, client)
	if admin.Token != "" {
		reader.Token = createReaderToken(t, config)
		checkUnknownToken(t, config)
	}
	var conns []*grpc.ClientConn // several, because watches spread over the nodes
	for range 6 {
		conns = append(conns, openChannel(t, reader, target))
	}
	grantLease(t, client, "elsewhere", startServer(t), "us", time.Hour)
	awaitCallError(t, conns[0], noServers)
	steady := startServer(t)
	epoch := grantLease(t, client, "steady", steady, "eu", time.Hour)
	awaitServers(t, conns, steady)
	awaitCallError(t, openChannel(t, reader, "rollcall:///web"), noServers)
	busy := openChannel(t, reader, target) // of its own: its calls would disturb the turns of round_robin
	awaitServers(t, []*grpc.ClientConn{busy}, steady)
	stopCalling := keepCalling(t, busy)

	followLifeOfInstance(t, "under one leader", client, conns, steady)
	awaitLeader(t, c, client).Kill()
	followLifeOfInstance(t, "from the kill of the leader", client, conns, steady)

	// Without any node, old channels keep their addresses and a new one says what is wrong.
	for _, n := range c.Nodes {
		n.Kill()
	}
	late := openChannel(t, reader, target)
	awaitCallError(t, late, "rollcall: resolve web")
	awaitServers(t, conns, steady)
	c.Start()
	followLifeOfInstance(t, "from the restart of all nodes", client, append(conns, late), steady)

	stopCalling()
	drainLease(t, client, "steady", epoch)
	awaitCallError(t, conns[0], noServers)
}

func createReaderToken(t *testing.T, admin clientsdk.Config) string {
	client, err := clientsdk.New(admin)
	must(t, err)
	defer client.Close()
	var created wire.CreatedToken
	retry(t, time.Minute, func() error {
		created, err = client.CreateToken(t.Context(), wire.NewToken{Role: "reader", Namespaces: []string{wire.All}})
		return err
	})
	return created.Token
}

func checkUnknownToken(t *testing.T, config clientsdk.Config) {
	credential, err := wire.ParseCredential(config.Token)
	must(t, err)
	config.Token = wire.NewCredential(credential.Pin).Text()
	conn := openChannel(t, config, "rollcall:///web")
	defer conn.Close()
	awaitCallError(t, conn, "unauthenticated")
}

func TestWrongTargetIsErrorOfCalls(t *testing.T) {
	for target, want := range map[string]string{
		"rollcall://web":            "has a host",
		"rollcall:///":              "one service",
		"rollcall:///shop/web":      "one service",
		"rollcall:///web?tags=eu":   "unknown or empty",
		"rollcall:///web?ns=":       "unknown or empty",
		"rollcall:///web?ns=a&ns=b": "several namespaces",
		"rollcall:///web?tag=%zz":   "invalid URL escape",
	} {
		awaitCallError(t, openChannel(t, clientsdk.Config{Transport: &scriptedPeers{}}, target), want)
	}
}
