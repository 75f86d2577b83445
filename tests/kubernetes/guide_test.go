//go:build deploy && linux

package kubernetes_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

const guidePage = root + "/docs/operating/kubernetes.md"

var fenced = regexp.MustCompile("(?s)```\\w*\n(.*?)```")

// guideBlock returns the guide's first block of code that contains the text.
func guideBlock(t *testing.T, text string) string {
	t.Helper()
	for _, match := range fenced.FindAllStringSubmatch(readFile(t, guidePage), -1) {
		if strings.Contains(match[1], text) {
			return match[1]
		}
	}
	t.Fatalf("%s has no block with %q", guidePage, text)
	return ""
}

// guideAddress returns the ROLLCALL_ADDR that the guide advises.
func guideAddress(t *testing.T) string {
	t.Helper()
	_, rest, _ := strings.Cut(guideBlock(t, "name: ROLLCALL_ADDR"), "value: ")
	address, _, _ := strings.Cut(rest, "\n")
	return address
}

// withoutLines removes the lines that begin with the prefix.
func withoutLines(script, prefix string) string {
	var kept strings.Builder
	for line := range strings.Lines(script) {
		if !strings.HasPrefix(line, prefix) {
			kept.WriteString(line)
		}
	}
	return kept.String()
}

// reader follows the guide, in a directory that stands for a clone.
type reader struct {
	t       *testing.T
	cluster *cluster
	dir     string
	version string // of the reader's program and images
}

func newReader(c *cluster) *reader { return newReaderOf(c, current, root) }

// newReaderOf copies the directory deploy from the checkout of a version, and replaces the images of the applications.
func newReaderOf(c *cluster, version, checkout string) *reader {
	r := &reader{t: c.t, cluster: c, dir: c.t.TempDir(), version: version}
	must(c.t, os.CopyFS(filepath.Join(r.dir, "deploy"), os.DirFS(checkout+"/deploy")))

	manifests, err := filepath.Glob(filepath.Join(r.dir, "deploy/kubernetes/*.yaml"))
	must(c.t, err)
	for _, path := range manifests {
		must(c.t, os.WriteFile(path, []byte(withTestImages(readFile(c.t, path), version)), 0o600))
	}
	return r
}

// paste runs blocks of the guide in one shell, which stops at the first error. It returns their output.
func (r *reader) paste(blocks ...string) string {
	r.t.Helper()
	bin, err := filepath.Abs(programDir(r.version))
	must(r.t, err)
	const stopPortForward = "trap 'jobs -p | xargs -r kill' EXIT\n"
	script := stopPortForward + withTestImages(strings.Join(blocks, ""), r.version)

	shell := r.cluster.command("timeout", fmt.Sprint(timeout.Seconds()), "bash", "-euo", "pipefail", "-c", script)
	shell.Dir = r.dir
	shell.Env = append(shell.Env, "PATH="+bin+":"+os.Getenv("PATH"))
	out, err := output(shell)
	if err != nil {
		r.t.Fatalf("%v\n%s", err, out)
	}
	return out
}

// pasteConnected is paste after the block that connects the reader's machine to the nodes.
func (r *reader) pasteConnected(blocks ...string) string {
	r.t.Helper()
	connect := guideBlock(r.t, "kubectl port-forward service/rollcall")
	return r.paste(append([]string{connect}, blocks...)...)
}

// install installs the chart with its defaults.
func (r *reader) install() *release {
	r.t.Helper()
	installed := r.cluster.newRelease("rollcall", "rollcall")
	r.paste(withoutLines(guideBlock(r.t, "helm install"), "docker ")) // the cluster has the image
	installed.connect(3)
	return installed
}

// deployApplications creates the tokens, and applies the files of deploy/kubernetes.
func (r *reader) deployApplications(nodes *release) *applications {
	r.t.Helper()
	apps := &applications{namespace: r.cluster.createNamespace("shop"), nodes: nodes}
	r.pasteConnected(withoutLines(guideBlock(r.t, "apply -f deploy/kubernetes"), "kubectl create namespace"))
	return apps
}

// TestGuide is the short form: it installs the chart, starts each application, and replaces all
// nodes under holders.
func TestGuide(t *testing.T) {
	user := newReader(startCluster(t))
	nodes := user.install()
	nodes.wantNotes()
	apps := user.deployApplications(nodes)
	apps.awaitWebInstances(3)
	apps.awaitScheduler()
	apps.runReport("first", "Complete")
	apps.awaitReportState(wire.JobOK)

	leases := apps.leases()
	holders := []*holder{nodes.startServiceHolder(), nodes.startListHolder("")}

	// The wait empties the cache of DNS, which then caches the nodes' old addresses at the worst time: during the rollout.
	time.Sleep(dnsTTL)
	old := nodes.awaitPods(3)
	user.paste("echo 'settings: {event-max: 1000000}' >>values.yaml\n", guideBlock(t, "kubectl rollout status statefulset"))
	nodes.awaitPods(3, old...)
	nodes.awaitVoters(3)

	apps.awaitRenewals()
	for _, h := range holders {
		h.wantNothingLost()
	}
	apps.wantSameLeases(leases)
	apps.wantNoIncident()
	user.pasteConnected(guideBlock(t, "/rollcall doctor"))
}

// wantNotes checks that the chart's notes give the advice of the guide.
func (r *release) wantNotes() {
	notes := r.cluster.run("helm", "get", "notes", r.releaseName, "--namespace", r.name)
	tokenCommand := "rollcall token create --role service --id '*' --service web"
	for _, want := range []string{"ROLLCALL_ADDR=" + guideAddress(r.t) + "\n", tokenCommand} {
		if !strings.Contains(notes, want) {
			r.t.Errorf("the notes lack %q:\n%s", want, notes)
		}
	}
}

func TestApplicationsUseTheAddressOfTheGuide(t *testing.T) {
	manifests, err := filepath.Glob(root + "/deploy/kubernetes/*.yaml")
	if len(manifests) == 0 {
		t.Fatalf("got no manifests: %v", err)
	}
	want := "value: " + guideAddress(t) + "\n"
	for _, path := range manifests {
		if !strings.Contains(readFile(t, path), want) {
			t.Errorf("%s lacks %q", path, want)
		}
	}
}
