//go:build deploy && linux

package kubernetes_test

import (
	"errors"
	"path"
	"regexp"
	"testing"

	"github.com/rollcall/rollcall/internal/secret"
)

// TestBackups adds volumes for backups to a running cluster, and restores a backup into a new one.
func TestBackups(t *testing.T) {
	onlyInFull(t)
	r := startCluster(t).newRelease("backups", "shop")
	r.kubectl("create", "secret", "generic", "own", "--from-literal", "cluster.secret="+secret.New())
	must(t, r.apply("existingSecret=own"))
	pods := r.connect(3)
	first := pods[0].name
	r.rollcall("register", "kept", "--ttl", "1h")

	const values = "existingSecret=own,backups.enabled=true"
	wantRefusal(t, r.apply(values), "in ascending order")
	r.kubectl("delete", "statefulset", "shop-rollcall", "--cascade=orphan")
	must(t, r.apply(values))
	for _, old := range pods {
		r.kubectl("delete", "pod", old.name, "--wait=false")
		pods = r.awaitPods(3, old)
	}
	saved := r.awaitBackup(first)

	must(t, r.helm("uninstall", r.releaseName))
	r.kubectl("delete", "pvc", "data-"+first)
	must(t, r.apply(values, "replicas=1"))
	r.awaitPods(1, pods...)
	_, err := r.asAdmin(first, "heartbeat", "kept")
	wantRefusal(t, err, "exit status 3")
	_, err = r.exec(first, "", "cluster", "restore", "/backups")
	wantRefusal(t, err, path.Base(saved))
	r.rollcall("cluster", "restore", saved, "--yes")
	r.rollcall("heartbeat", "kept")

	// A job's token takes a backup through a pipe, and only the admin's restores it.
	jobToken := r.rollcall("token", "create", "--backup")
	piped, err := r.exec(first, jobToken+"\n", "cluster", "backup", "-", "--token-file", "/dev/stdin")
	must(t, err)
	wantRefusal(t, r.restore(jobToken, piped), "forbidden")
	r.wantRestorable(piped)

	// The scheduled backup is of the first cluster, so restoring it again needs --force.
	r.addDebugContainer()
	copied, err := r.try("exec", first, "--container", "files", "--", "cat", "/proc/1/root"+saved)
	must(t, err)
	r.wantRestorable(copied, "--force")
}

// awaitBackup waits until a pod has saved a scheduled backup, and returns its path.
func (r *release) awaitBackup(podName string) (file string) {
	r.t.Helper()
	line := regexp.MustCompile(`"saved a backup".*"(/backups/[^"]+)"`)
	await(r.t, func() error {
		match := line.FindStringSubmatch(r.kubectl("logs", podName))
		if match == nil {
			return errors.New(podName + " has saved no backup")
		}
		file = match[1]
		return nil
	})
	return file
}

func (r *release) restore(token, backup string, flags ...string) error {
	args := append([]string{"cluster", "restore", "-", "--yes", "--token-file", "/dev/stdin"}, flags...)
	_, err := r.exec(r.service+"-0", token+"\n"+backup, args...)
	return err
}

// wantRestorable checks that a backup brings back the lease "kept".
func (r *release) wantRestorable(backup string, flags ...string) {
	r.t.Helper()
	r.rollcall("evict", "kept")
	must(r.t, r.restore(r.token, backup, flags...))
	r.rollcall("heartbeat", "kept")
}
