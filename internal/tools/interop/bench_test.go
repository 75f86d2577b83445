package interop

import (
	"flag"
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

const (
	benchChecks    = 100
	benchInstances = 5_000
	benchPeriod    = 30 * time.Second
)

var packaged = flag.Bool("packaged", false, "BenchmarkAgent: use the flags of the packages, and serve DNS")

// BenchmarkAgent measures the process of an agent that runs 100 HTTP checks every 10 s: alone, with
// 5,000 more instances in the catalog, and with a client that reads all services every 15 s, as
// Traefik does. One iteration takes 30 s.
func BenchmarkAgent(b *testing.B) {
	if runtime.GOOS != "linux" {
		b.Skip("it reads /proc")
	}
	var flags []string
	if *packaged {
		flags, _ = readPackagedFlags(b)
		flags = append(flags, "--dns-addr", clustertest.Addr(b))
	}
	c := startCluster(b, layout{size: 1})
	m, target := machineOf(c.startAgent(c.newAgent("m1", flags...))), startApp(b)
	for i := range benchChecks {
		m.register(b, fmt.Sprint("local", i), target, "10s")
	}
	for i := range benchChecks {
		m.waitForNodes(b, fmt.Sprint("/v1/health/service/local", i, "?passing"), "m1")
	}
	idle := func(*testing.B) { time.Sleep(benchPeriod) }
	b.Run("alone", func(b *testing.B) { measureProcess(b, m.process, target, idle) })

	c.fillCatalog()
	retry(b, patience, func() error {
		var entries []struct{}
		if m.get(b, "/v1/health/service/remote0", &entries); len(entries) < benchInstances/100 {
			return fmt.Errorf("the agent has %d instances of remote0", len(entries))
		}
		return nil
	})
	b.Run("5000 instances", func(b *testing.B) { measureProcess(b, m.process, target, idle) })
	b.Run("5000 instances and a reader", func(b *testing.B) {
		measureProcess(b, m.process, target, func(b *testing.B) {
			for range 2 {
				next := time.After(benchPeriod / 2)
				var services map[string][]string
				m.get(b, "/v1/catalog/services", &services)
				for name := range services {
					m.get(b, "/v1/health/service/"+name, nil)
				}
				<-next
			}
		})
	})
}

// fillCatalog registers the instances of 100 services as leases.
func (c *cluster) fillCatalog() {
	const writers = 20
	var all sync.WaitGroup
	for writer := range writers {
		all.Go(func() {
			for i := writer; i < benchInstances; i += writers {
				c.call(c.nodes[0], "PUT", fmt.Sprint("/v1/leases/remote-", i), fmt.Sprintf(
					`{"service":"remote%d","address":"127.0.0.1","port":%d,"tags":["blue"],"meta":{"version":"1.2.3"},"ttl_ms":3600000}`,
					i%100, 1024+i), nil)
			}
		})
	}
	all.Wait()
}

// measureProcess reports a process's share of a core, its resident memory at the end, and the peak
// of that since it started.
func measureProcess(b *testing.B, process *localcluster.Process, target *app, iterate func(*testing.B)) {
	proc := fmt.Sprint("/proc/", process.PID())
	cpu, probes := cpuSeconds(b, proc), target.requests.Load()
	for b.Loop() {
		iterate(b)
	}
	seconds := b.Elapsed().Seconds()
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(100*(cpuSeconds(b, proc)-cpu)/seconds, "%core")
	b.ReportMetric(float64(target.requests.Load()-probes)/seconds, "probes/s")
	status := readFile(b, proc+"/status")
	for key, unit := range map[string]string{"VmRSS:": "MB-resident", "VmHWM:": "MB-peak", "RssAnon:": "MB-anonymous"} {
		_, rest, _ := strings.Cut(status, key)
		b.ReportMetric(parseFloat(b, strings.Fields(rest)[0])*1024/1e6, unit)
	}
}

// cpuSeconds returns the user and system time of a process, which Linux counts in hundredths.
func cpuSeconds(b *testing.B, proc string) float64 {
	_, rest, _ := strings.Cut(readFile(b, proc+"/stat"), ") ")
	fields := strings.Fields(rest)
	return (parseFloat(b, fields[11]) + parseFloat(b, fields[12])) / 100
}

func parseFloat(b *testing.B, text string) float64 {
	number, err := strconv.ParseFloat(text, 64)
	check(b, err)
	return number
}
