//go:build deploy && linux

package kubernetes_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// exit is the end of a container. The code 137 means that it has ignored SIGTERM.
type exit struct {
	pod, container string
	code           int
}

// exitLines prints the pod, the container and the exit code for each ended container of a pod. It
// leaves out a container that the kubelet has lost track of, as when a pod is deleted before it starts.
const exitLines = `{{range .status.containerStatuses}}{{$container := .name}}{{with .state.terminated}}` +
	`{{if ne .reason "ContainerStatusUnknown"}}{{$.metadata.name}} {{$container}} {{.exitCode}}{{"\n"}}{{end}}` +
	`{{end}}{{end}}`

// watchExits watches pods until the test ends, because a deleted pod takes its exit codes with it.
// The function that it returns lists the different exits so far.
func (n *namespace) watchExits(selector string) func() []exit {
	log, err := os.Create(filepath.Join(n.t.TempDir(), "exits"))
	must(n.t, err)
	defer log.Close()

	watch := n.command("get", "pods", "--watch", "--selector", selector, "--output", "go-template="+exitLines)
	watch.Stdout = log
	watch.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // kubectl may be a child of nsenter
	must(n.t, watch.Start())
	n.t.Cleanup(func() {
		_ = syscall.Kill(-watch.Process.Pid, syscall.SIGKILL)
		_ = watch.Wait() // it was killed
	})

	return func() (exits []exit) {
		for line := range strings.Lines(readFile(n.t, log.Name())) {
			var e exit
			_, err := fmt.Sscan(line, &e.pod, &e.container, &e.code)
			if err == nil && !slices.Contains(exits, e) {
				exits = append(exits, e)
			}
		}
		return exits
	}
}
