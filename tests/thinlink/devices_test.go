//go:build deploy && linux

package thinlink_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

const valve = "valve-7"

// device is a program that prints and acknowledges the commands for valve, with default settings.
// It takes the cluster's addresses and its namespace from the environment.
type device struct {
	name    string
	command []string
	env     []string
}

func (d device) prepare(urls []string, ns string) *exec.Cmd {
	cmd := localcluster.Command(d.command[0], d.command[1:]...)
	cmd.Env = slices.Concat(cmd.Env, d.env, []string{"ROLLCALL_ADDR=" + strings.Join(urls, ","), "ROLLCALL_NS=" + ns})
	return cmd
}

// findDevices returns a device for each client. If ROLLCALL_UPGRADE_FROM names a release, as in
// make test-thinlink, it adds the Python and JavaScript clients of that release.
func findDevices(t testing.TB) []device {
	t.Helper()
	testenv.NeedPrograms(t, "python3", "node")
	python := clustertest.Output(t, exec.CommandContext(t.Context(), "python3", "-c", "import sys; print(sys.executable)")) // not a slow wrapper

	inPython := func(name, checkout string) device {
		return device{
			name: name, command: []string{python, "-uBc", withDefaults.Replace(guideProgram(t, checkout))},
			env: []string{"PYTHONPATH=" + filepath.Join(checkout, "clientsdk/python/src")},
		}
	}
	inJavaScript := func(name, checkout string) device {
		module, err := filepath.Abs(filepath.Join(checkout, "clientsdk/js/dist/rollcall.js"))
		must(t, err)
		return device{name: name, command: []string{"node", "testdata/device.mjs", module}}
	}
	devices := []device{
		{name: "go", command: []string{"/proc/self/exe", "device", "http"}},
		{name: "go-session", command: []string{"/proc/self/exe", "device", "session"}},
		{name: "recv", command: []string{rollcall, "recv", valve, "--follow", "--ack"}},
		inPython("python", root),
		inJavaScript("js", root),
	}

	release := os.Getenv("ROLLCALL_UPGRADE_FROM")
	if release == "" {
		return devices
	}
	old := clustertest.Checkout(t, root, release)
	return append(devices, inPython("python-"+release, old), inJavaScript("js-"+release, old))
}

// withDefaults gives the guide's program the default client, and a TTL that a backlog could outlast.
var withDefaults = strings.NewReplacer("low_traffic=True", "", "ttl=300", "ttl=30")

// guideProgram returns the program of the guide for devices.
func guideProgram(t testing.TB, checkout string) string {
	t.Helper()
	return "move_valve = print\n" + readBlocks(t, filepath.Join(checkout, "docs/guides/devices.md"), "python")[0]
}

// readBlocks returns the blocks of code of one language in a page of the manual.
func readBlocks(t testing.TB, page, language string) (blocks []string) {
	t.Helper()
	text, err := os.ReadFile(page)
	must(t, err)

	for _, rest := range strings.Split(string(text), "```"+language+"\n")[1:] {
		block, _, _ := strings.Cut(rest, "```")
		blocks = append(blocks, block)
	}
	return blocks
}

func TestMain(m *testing.M) {
	if len(os.Args) == 3 && os.Args[1] == "device" {
		log.Fatal(runGoDevice(context.Background(), os.Args[2] == "session"))
	}
	m.Run()
}

func runGoDevice(ctx context.Context, session bool) error {
	config := clientsdk.ConfigFromEnv()
	config.Session = session
	registration := clientsdk.Registration{ID: valve, Owner: valve}
	if os.Getenv(envMetered) != "" {
		config.LowTraffic = true
		registration.TTL = meteredTTL
	}

	client, err := clientsdk.New(config)
	if err != nil {
		return err
	}
	defer client.Close()

	lease, err := client.Register(ctx, registration)
	if err != nil {
		return err
	}
	return client.Inbox(ctx, lease, clientsdk.InboxConfig{}, func(_ context.Context, m clientsdk.Received) error {
		fmt.Println(string(m.Body))
		return nil
	})
}
