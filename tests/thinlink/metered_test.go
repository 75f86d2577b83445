//go:build deploy && linux

package thinlink_test

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
	"github.com/rollcall/rollcall/internal/tools/proxytest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

const (
	// envMetered gives the device in Go Config.LowTraffic and meteredTTL.
	envMetered = "THINLINK_METERED"
	meteredTTL = 5 * time.Minute

	// warmUp outlasts the connections that a device needs only at its start.
	warmUp = 2 * time.Minute
	// atOnce is far below every timer by which a client could recover, and allows for a busy machine.
	atOnce = 3 * time.Second
	month  = 30 * 24 * time.Hour
)

// meteredDevice is a device with meteredTTL, and its limits in bytes per minute.
// The limits allow for a fourth heartbeat within the TTL.
type meteredDevice struct {
	device
	maxPayload int // without TLS
	maxIPBytes int // with TLS and a token
	maxProxied int // the same through a proxy, where a connection that the NAT forgets costs a handshake
}

func findMeteredDevices(t *testing.T) []meteredDevice {
	t.Helper()
	inGo := func(name, transport string) device {
		return device{name: name, command: []string{"/proc/self/exe", "device", transport}, env: []string{envMetered + "=1"}}
	}
	python := device{
		name: "python", command: []string{"python3", "-uBc", guideProgram(t, root)},
		env: []string{"PYTHONPATH=" + root + "clientsdk/python/src"},
	}
	js := device{name: "js", command: []string{"node", "testdata/metered.mjs"}}

	return []meteredDevice{
		{device: js, maxPayload: 300, maxIPBytes: 1400, maxProxied: 1600},
		{device: inGo("go-session", "session"), maxPayload: 400, maxIPBytes: 1400, maxProxied: 1600},
		{device: inGo("go", "http"), maxPayload: 1000, maxIPBytes: 2600, maxProxied: 4500},
		{device: python, maxPayload: 1000, maxIPBytes: 2100, maxProxied: 2600},
	}
}

// route is one way from a device to a cluster.
type route struct {
	name    string
	cluster *clustertest.Cluster
	urls    []string
	env     []string
}

// The routes without a proxy.
const (
	plain   = "plain"
	secured = "tls"
	severed = "cut" // like secured, but the device's connections die after the warm-up
)

// startRoutes starts an open cluster, and a secured one with the manual's proxies.
func startRoutes(t *testing.T) []route {
	t.Helper()
	ports := make(map[string]int)
	var hosts []string
	for _, program := range proxytest.Programs() {
		ports[program.Name] = clustertest.Port(t)
		hosts = append(hosts, proxytest.URL(ports[program.Name]))
	}

	config := localcluster.Config{Binary: rollcall, Size: 3}
	open := clustertest.New(t, config).Start()

	config.Args = []string{"--allowed-hosts", strings.Join(hosts, ",")}
	closed := clustertest.New(t, config).Secure().Start()
	token := "ROLLCALL_TOKEN=" + createToken(t, closed)

	routes := []route{
		{name: plain, cluster: open, urls: urlsOf(open)},
		{name: secured, cluster: closed, urls: urlsOf(closed), env: []string{token}},
		{name: severed, cluster: closed, urls: urlsOf(closed), env: []string{token}},
	}
	for _, program := range proxytest.Programs() {
		port := ports[program.Name]
		proxy := program.Start(t, proxytest.Site{Root: root, Port: port, Nodes: closed.Addrs(), ClusterCA: closed.CA})
		env := []string{token, "ROLLCALL_CACERT=" + proxy.CAFile}
		routes = append(routes, route{name: program.Name, cluster: closed, urls: []string{proxytest.URL(port)}, env: env})
	}
	return routes
}

func urlsOf(cluster *clustertest.Cluster) (urls []string) {
	if cluster.CA == "" {
		return cluster.Endpoints()
	}
	for _, addr := range cluster.Addrs() {
		urls = append(urls, "https://"+addr)
	}
	return urls
}

func connectAdmin(t *testing.T, cluster *clustertest.Cluster, ns string) *clientsdk.Client {
	t.Helper()
	admin, err := clientsdk.New(clientsdk.Config{Endpoints: urlsOf(cluster), Token: cluster.AdminToken, Namespace: ns})
	must(t, err)
	t.Cleanup(func() { admin.Close() })
	return admin
}

// createToken returns a token for valve in all namespaces.
func createToken(t *testing.T, cluster *clustertest.Cluster) (token string) {
	t.Helper()
	clustertest.Await(t, timeout, func(context.Context) error {
		cmd := localcluster.Command(rollcall, "token", "create", "--role", "service", "--id", valve, "--service", "valves")
		cmd.Env = append(cmd.Env, "ROLLCALL_ADDR="+urlsOf(cluster)[0], "ROLLCALL_TOKEN="+cluster.AdminToken)
		output, err := cmd.Output()
		token = strings.TrimSpace(string(output))
		return err
	}, cluster.Processes()...)
	return token
}

// meteredTrial is one device on one route, in its own namespace.
type meteredTrial struct {
	name    string
	device  meteredDevice
	route   string
	card    simCard
	admin   *clientsdk.Client
	process *localcluster.Process
}

func startMeteredTrial(t *testing.T, d meteredDevice, r route, card simCard) *meteredTrial {
	t.Helper()
	ns := fmt.Sprint("card", card)
	trial := &meteredTrial{name: d.name + "/" + r.name, device: d, route: r.name, card: card, admin: connectAdmin(t, r.cluster, ns)}

	cmd := d.prepare(r.urls, ns)
	cmd.Env = append(cmd.Env, r.env...)
	trial.process = clustertest.NewProcess(t, "device")
	card.insert(t, trial.process)
	must(t, trial.process.Start(cmd))
	return trial
}

// TestMeteredDevices leaves each client idle for a whole TTL behind a NAT, and counts its IP packets.
// Mail must then arrive at once, and no device may have been offline.
func TestMeteredDevices(t *testing.T) {
	if !testenv.Full() {
		t.Skip("takes eight minutes: run make test-metered")
	}
	testenv.NeedRoot(t)
	testenv.NeedPrograms(t, "ip", "iptables", "python3", "node", "nginx", "haproxy", "caddy", "openssl")
	if os.Getenv(envIsolated) == "" {
		rerunIsolated(t)
		return
	}

	startCarrier(t)
	var trials []*meteredTrial
	for _, r := range startRoutes(t) {
		for _, d := range findMeteredDevices(t) {
			trials = append(trials, startMeteredTrial(t, d, r, firstCard+simCard(len(trials))))
		}
	}
	expectDeliveries(t, trials, time.Minute)
	time.Sleep(warmUp)

	var idle, cut []*meteredTrial
	for _, trial := range trials {
		if trial.route == severed {
			trial.card.cut(t)
			cut = append(cut, trial)
		} else {
			trial.card.takeTraffic(t)
			idle = append(idle, trial)
		}
	}

	end := time.Now().Add(meteredTTL)
	expectDeliveries(t, cut, meteredTTL*2/3)
	time.Sleep(time.Until(end))
	for _, trial := range idle {
		trial.checkTraffic(t)
	}

	expectDeliveries(t, trials, atOnce)
	for _, trial := range trials {
		trial.checkNeverOffline(t)
	}
}

// expectDeliveries sends each device a command, which it must acknowledge within limit.
func expectDeliveries(t *testing.T, trials []*meteredTrial, limit time.Duration) {
	t.Helper()
	var running sync.WaitGroup
	for _, trial := range trials {
		running.Go(func() {
			took, err := trial.deliver(t.Context(), limit)
			if err != nil {
				t.Errorf("%s: got no ack, want one within %v: %v\n%s", trial.name, limit, err, trial.process.LogTail())
			} else if took > atOnce {
				t.Logf("%-18s ack after %v", trial.name, took.Round(time.Second))
			}
		})
	}
	running.Wait()
}

func (m *meteredTrial) deliver(ctx context.Context, limit time.Duration) (time.Duration, error) {
	sent, err := m.admin.Send(ctx, valve, clientsdk.Message{Body: "open"})
	if err != nil {
		return 0, err
	}

	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		status, err := admin.New(m.admin).MessageState(ctx, valve, sent.ID, clientsdk.AtLeast(sent.Revision))
		if err != nil || status.State == "acked" {
			return time.Since(began), err
		}
		time.Sleep(200 * time.Millisecond)
	}
}

// checkTraffic judges the traffic of the last TTL.
func (m *meteredTrial) checkTraffic(t *testing.T) {
	t.Helper()
	const minutes = int(meteredTTL / time.Minute)
	used := m.card.takeTraffic(t)
	payload := used.payload() / minutes
	ipBytes := used.bytes / minutes
	megabytes := float64(ipBytes) * month.Minutes() / 1e6
	t.Logf("%-18s per minute: %5d bytes of payload, %5d IP bytes; %3.0f MB per month", m.name, payload, ipBytes, megabytes)

	if payload <= 0 {
		t.Errorf("%s: got no payload, want at least its heartbeats", m.name)
	}

	switch m.route {
	case plain:
		m.checkLimit(t, "bytes of payload", payload, m.device.maxPayload)
	case secured:
		m.checkLimit(t, "IP bytes", ipBytes, m.device.maxIPBytes)
	default:
		m.checkLimit(t, "IP bytes", ipBytes, m.device.maxProxied)
	}
}

func (m *meteredTrial) checkLimit(t *testing.T, unit string, got, limit int) {
	t.Helper()
	if got > limit {
		t.Errorf("%s: got %d %s per minute, want at most %d", m.name, got, unit, limit)
	}
}

func (m *meteredTrial) checkNeverOffline(t *testing.T) {
	t.Helper()
	history, err := admin.New(m.admin).History(t.Context(), valve, 0, clientsdk.Linearizable)
	must(t, err)

	if slices.ContainsFunc(history, func(e wire.Event) bool { return e.Certificate != nil }) {
		t.Errorf("%s: got an end record, want one lease throughout\n%s", m.name, m.process.LogTail())
	}
}
