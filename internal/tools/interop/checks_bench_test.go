package interop

import (
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

const (
	watchedURLs   = 1000
	watchInterval = 10 * time.Second
	watchRate     = watchedURLs / float64(watchInterval/time.Second) // probes per second
	watchPeriod   = time.Minute                                      // of one iteration
	warmUpWithin  = 10 * time.Minute                                 // Gatus starts an endpoint every 222 ms
)

var gatus = flag.String("gatus", "", "BenchmarkChecks: the absolute path of Gatus, to measure it too")

// BenchmarkChecks measures a process that probes 1,000 URLs on loopback, each every 10 s. One iteration takes a
// minute. The server that the agent reports to is idle meanwhile, and is not counted.
func BenchmarkChecks(b *testing.B) {
	if runtime.GOOS != "linux" {
		b.Skip("it reads /proc")
	}

	b.Run("rollcall", func(b *testing.B) {
		target := startApp(b)
		measureWatcher(b, startWatchingAgent(b, target), target)
	})
	b.Run("gatus", func(b *testing.B) {
		if *gatus == "" {
			b.Skip("it needs -gatus")
		}
		target := startApp(b)
		measureWatcher(b, startGatus(b, target), target)
	})
}

func startWatchingAgent(b *testing.B, target *app) *localcluster.Process {
	entry := `  - {name: site%d, check: {http: "%s", interval: %v}}`
	file := writeWatchList(b, "services:", entry, target)

	c := startCluster(b, layout{size: 1})
	return c.startAgent(c.newAgent("m1", "--services", file)).Process
}

// startGatus starts Gatus with its defaults, which keep results in memory. As the agent does, it exports metrics,
// and logs no successful probe.
func startGatus(b *testing.B, target *app) *localcluster.Process {
	host, port, err := net.SplitHostPort(clustertest.Addr(b))
	check(b, err)

	head := fmt.Sprintf("web: {address: %s, port: %s}\nmetrics: true\nendpoints:", host, port)
	entry := `  - {name: site%d, url: "%s", interval: %v, conditions: ["[STATUS] == 200"]}`
	file := writeWatchList(b, head, entry, target)

	cmd := newCommand(b.TempDir(), *gatus)
	cmd.Env = append(cmd.Env, "GATUS_CONFIG_PATH="+file, "GATUS_LOG_LEVEL=WARN")
	process := clustertest.NewProcess(b, "gatus")
	check(b, process.Start(cmd))
	return process
}

// writeWatchList writes a YAML file with an entry for each URL. The format entry takes a number, the URL and the interval.
func writeWatchList(b *testing.B, head, entry string, target *app) (path string) {
	lines := []string{head}
	for i := range watchedURLs {
		url := fmt.Sprintf("http://%s/%d", target.addr, i)
		lines = append(lines, fmt.Sprintf(entry, i, url, watchInterval))
	}

	path = filepath.Join(b.TempDir(), "watch.yaml")
	check(b, os.WriteFile(path, []byte(strings.Join(lines, "\n")), 0o600))
	return path
}

// measureWatcher measures a process once it probes at the full rate, and fails if it does not keep that rate.
func measureWatcher(b *testing.B, process *localcluster.Process, target *app) {
	retry(b, warmUpWithin, func() error {
		check(b, process.ExitError())
		return expectWatchRate(target, watchInterval)
	})
	time.Sleep(2 * watchInterval) // the last checks start, and the garbage of the start is collected

	measureProcess(b, process, target, func(b *testing.B) {
		check(b, expectWatchRate(target, watchPeriod))
	})
}

// expectWatchRate counts the requests at the target for a while, and returns an error if their rate is off by 3 %.
func expectWatchRate(target *app, period time.Duration) error {
	before := target.requests.Load()
	time.Sleep(period)

	rate := float64(target.requests.Load()-before) / period.Seconds()
	if rate < 0.97*watchRate || rate > 1.03*watchRate {
		return fmt.Errorf("got %.1f probes per second, want %.0f", rate, watchRate)
	}
	return nil
}
