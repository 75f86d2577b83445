//go:build deploy && linux

// These tests use the files of `make dist` as an operator does, in a clean Debian
// that has no Go and runs systemd.
package packages_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

const (
	release = "../../dist/release"
	config  = "/etc/rollcall/rollcall.yaml"
	admin   = "export ROLLCALL_TOKEN=$(rollcall secret show admin-token --secret-file /etc/rollcall/cluster.secret); "
)

// artifact returns the file of the release whose name matches a pattern.
func artifact(t *testing.T, pattern string) string {
	t.Helper()
	paths, _ := filepath.Glob(filepath.Join(release, pattern))
	if len(paths) != 1 {
		t.Fatalf("want one %s in dist/release, found %v: run make dist", pattern, paths)
	}
	return paths[0]
}

func TestChecksumsCoverTheRelease(t *testing.T) {
	check := exec.Command("sha256sum", "--check", "--strict", "checksums.txt")
	check.Dir = filepath.Dir(artifact(t, "checksums.txt"))
	out, err := check.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, suffix := range []string{".tar.gz", ".deb", ".rpm", ".cdx.json", ".tgz"} {
		if !strings.Contains(string(out), suffix+": OK") {
			t.Errorf("no %s among\n%s", suffix, out)
		}
	}
}

// The steps build on each other, because a machine takes long to install.
func TestPackages(t *testing.T) {
	files := map[string]string{"client.tgz": artifact(t, "*.tgz")}
	for _, format := range []string{"deb", "rpm", "tar.gz", "cdx.json"} {
		files["rollcall."+format] = artifact(t, "*_linux_"+runtime.GOARCH+"."+format)
	}
	m := bootMachine(t)
	for name, path := range files {
		content, err := os.ReadFile(path)
		if err == nil {
			err = os.WriteFile(filepath.Join(m.root, name), content, 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"installing starts nothing", m.install},
		{"all files have one version", m.compareVersions},
		{"man and completion work", m.readManual},
		{"the unit is valid and hardened", m.analyzeUnit},
		{"the service serves a lease as its user", m.serveLease},
		{"a reload keeps the process", m.reload},
		{"the unit of the locks guide holds a lock", m.holdLock},
		{"the watchdog replaces a frozen process", m.freeze},
		{"a wrong setting is not retried", m.misconfigure},
		{"a directory outside the sandbox is refused", m.leaveSandbox},
		{"an upgrade restarts and keeps data and settings", m.upgrade},
		{"an upgrade restarts an open node only if it says insecure", m.upgradeOpenNode},
		{"the agent registers a file, and stays listed through an upgrade", m.runAgent},
		{"removal and purge keep the data", m.purge},
		{"the rpm does the same", m.cycleRPM},
		{"every commented setting works", m.uncommentSettings},
		{"the unit of the locks guide works with its token", m.holdLockWithToken},
	} {
		if !t.Run(step.name, step.run) {
			return
		}
	}
}

func (m *machine) property(t *testing.T, name string) string {
	t.Helper()
	return m.run(t, "systemctl show --value --property "+name+" rollcall")
}

func (m *machine) expectProperty(t *testing.T, name, want string) {
	t.Helper()
	if got := m.property(t, name); got != want {
		t.Fatalf("%s is %q, want %q\n%s", name, got, want, m.journal())
	}
}

// expectLease waits until the node is ready, and finds the lease of serveLease.
func (m *machine) expectLease(t *testing.T) {
	t.Helper()
	m.await(t, "rollcall healthcheck")
	m.expect(t, "rollcall alive web", "web-1")
}

// expectRestart runs a script that must replace the process, and keep the lease and the edit of reload.
func (m *machine) expectRestart(t *testing.T, script string) {
	t.Helper()
	before := m.property(t, "MainPID")
	m.run(t, script)
	m.expectProperty(t, "ActiveState", "active")
	m.expectProperty(t, "UnitFileState", "enabled")
	if m.property(t, "MainPID") == before {
		t.Fatalf("%s did not restart the service", script)
	}
	m.expectLease(t)
	m.run(t, "grep -x 'log-level: debug' "+config)
}

func (m *machine) expectRemoved(t *testing.T) {
	t.Helper()
	m.expectProperty(t, "LoadState", "not-found")
	m.expectProperty(t, "MainPID", "0")
	m.run(t, `test ! -e /usr/bin/rollcall; test ! -L /etc/systemd/system/multi-user.target.wants/rollcall.service
		test ! -L /etc/systemd/system/multi-user.target.wants/rollcall-agent.service; test -z "$(pgrep -x rollcall)"
		test -s /var/lib/rollcall/state.db; test -d /var/backups/rollcall; id rollcall`)
}

func (m *machine) install(t *testing.T) {
	m.expect(t, "test -z $(command -v go); dpkg --install /rollcall.deb", "systemctl enable --now rollcall")
	m.expectProperty(t, "ActiveState", "inactive")
	m.expectProperty(t, "UnitFileState", "disabled")
	m.expect(t, "stat -c '%a %U:%G' /etc/rollcall /var/lib/rollcall | xargs", "750 root:rollcall 750 rollcall:rollcall")
}

func (m *machine) compareVersions(t *testing.T) {
	version := strings.TrimPrefix(strings.Fields(m.run(t, "rollcall version"))[1], "v")
	m.expect(t, "dpkg-query --show rollcall", strings.Replace(version, "-", "~", 1))
	m.expect(t, "tar -xOzf /client.tgz package/package.json package/dist/types/index.d.ts package/dist/rollcall.js", `"version": "`+version+`"`)
	m.run(t, "tar -xOzf /rollcall.tar.gz rollcall_"+version+"_linux_"+runtime.GOARCH+"/rollcall | cmp - /usr/bin/rollcall")
	m.run(t, "grep -F v"+version+" /rollcall.cdx.json; grep -F pkg:golang/github.com/hashicorp/raft@ /rollcall.cdx.json")
}

func (m *machine) readManual(t *testing.T) {
	m.expect(t, "man rollcall-cluster-backup", "--verify")
	m.run(t, "cd /usr/share/rollcall; grep RollcallNoLeader alerts.yaml; grep RollcallNoLeader monitoring.md; test -s grafana.json")
	m.expect(t, `set +eu; . /usr/share/bash-completion/bash_completion; __load_completion rollcall
		COMP_WORDS=(rollcall cluster tra) COMP_CWORD=2 COMP_LINE='rollcall cluster tra' COMP_POINT=20
		__start_rollcall; echo "${COMPREPLY[@]}"`, "transfer")
}

func (m *machine) analyzeUnit(t *testing.T) {
	const verify = "systemd-analyze verify --recursive-errors=no "
	m.run(t, verify+"/usr/lib/systemd/system/rollcall.service")
	m.run(t, "sed s/ProtectHome/ProtectHouse/ /usr/lib/systemd/system/rollcall.service >/tmp/typo.service; ! "+verify+"/tmp/typo.service")
	t.Log(m.run(t, "systemd-analyze security --offline=yes --threshold=20 /usr/lib/systemd/system/rollcall.service | tail -1"))
}

func (m *machine) serveLease(t *testing.T) {
	m.run(t, "systemctl enable --now rollcall")
	m.await(t, "rollcall healthcheck")
	m.run(t, "rollcall register web-1 --service web --ttl 1h")
	m.expectLease(t)
	pid := m.property(t, "MainPID")
	m.expect(t, "echo $(ps -o user= -p "+pid+") $(grep -E '^(CapBnd|NoNewPrivs|Seccomp):' /proc/"+pid+"/status)",
		"rollcall CapBnd: 0000000000000000 NoNewPrivs: 1 Seccomp: 2")
	m.expect(t, "nsenter --target "+pid+" --mount touch /var/lib/other 2>&1 || true", "Read-only file system")
}

func (m *machine) reload(t *testing.T) {
	pid := m.property(t, "MainPID")
	m.run(t, "echo 'log-level: debug' >>"+config+"; systemctl reload rollcall")
	m.await(t, "journalctl --unit rollcall _PID="+pid+" | grep 'was reloaded.*log-level'")
	m.expectProperty(t, "MainPID", pid)
}

// freeze also shortens the unit's delays for the later steps.
func (m *machine) freeze(t *testing.T) {
	m.run(t, `mkdir /etc/systemd/system/rollcall.service.d; cd /etc/systemd/system/rollcall.service.d
		printf '[Unit]\nStartLimitIntervalSec=0\n[Service]\nRestartSec=100ms\n' >quick.conf
		printf '[Service]\nWatchdogSec=3s\n' >watchdog.conf
		systemctl daemon-reload; systemctl restart rollcall`)
	first := m.property(t, "WatchdogTimestampMonotonic")
	m.await(t, "test $(systemctl show --value --property WatchdogTimestampMonotonic rollcall) -gt "+first)
	m.await(t, "systemctl kill --kill-who main --signal STOP rollcall")
	m.await(t, "journalctl --unit rollcall | grep 'Watchdog timeout'")
	m.run(t, "rm /etc/systemd/system/rollcall.service.d/watchdog.conf; systemctl daemon-reload")
	m.expectLease(t)
}

func (m *machine) misconfigure(t *testing.T) {
	m.run(t, "echo 'max-voters: 4' >>"+config+"; ! systemctl restart rollcall")
	m.expectProperty(t, "SubState", "failed") // instead of auto-restart
	m.expectProperty(t, "ExecMainStatus", "2")
	m.await(t, "journalctl --unit rollcall --priority warning | grep max-voters")
	m.run(t, "sed -i '$d' "+config+"; systemctl start rollcall")
}

// leaveSandbox names directories that the unit does not list. A private /var/tmp would lose their files.
func (m *machine) leaveSandbox(t *testing.T) {
	m.run(t, "cp "+config+" /good.yaml; sed -i 's|^data-dir:.*|data-dir: /var/tmp/data|' "+config+"; ! systemctl restart rollcall")
	m.await(t, "journalctl --unit rollcall --priority warning | grep '/var/tmp/data.*ReadWritePaths'")
	m.run(t, "systemctl stop rollcall; cp /good.yaml "+config+"; echo 'backup-dir: /var/tmp/backups' >>"+config+"; systemctl start rollcall")
	m.await(t, "journalctl --unit rollcall --priority warning | grep '/var/tmp/backups.*ReadWritePaths'")
	m.run(t, "cp /good.yaml "+config+"; journalctl --unit rollcall --priority warning >/warnings; ! grep level=INFO /warnings")
}

// upgrade installs the same files under a higher version, with another default configuration.
func (m *machine) upgrade(t *testing.T) {
	m.run(t, `dpkg-deb --raw-extract /rollcall.deb /tmp/next; sed -i 's/^Version: /&1:/' /tmp/next/DEBIAN/control
		echo '# A new comment.' >>/tmp/next`+config+`; dpkg-deb -Znone --build /tmp/next /next.deb`)
	m.expectRestart(t, "dpkg --force-confdef --install /next.deb")

	pid := m.property(t, "MainPID")
	m.expect(t, "echo 'max-voters: 4' >>"+config+"; dpkg --install /next.deb; sed -i '$d' "+config, "still runs the previous version")
	m.expectProperty(t, "MainPID", pid)

	m.expect(t, "systemctl stop rollcall; dpkg --install /next.deb", "rollcall is not started")
	m.expectProperty(t, "ActiveState", "inactive")
	m.run(t, "systemctl start rollcall")
}

// upgradeOpenNode opens the running node to other machines in each way that a unit allows.
func (m *machine) upgradeOpenNode(t *testing.T) {
	const dropIn = "/etc/systemd/system/rollcall.service.d/open.conf"
	upgradeWith := func(lines string) string {
		return `printf '[Service]\n` + lines + `\n' >` + dropIn + "; dpkg --install /next.deb"
	}
	m.run(t, `echo 'ROLLCALL_HTTP_ADDR=":7700"' >/open.env`)

	pid := m.property(t, "MainPID")
	for _, lines := range []string{
		"Environment=ROLLCALL_HTTP_ADDR=:7700",
		"EnvironmentFile=/open.env",
		`ExecStart=\nExecStart=/usr/bin/rollcall server --config ` + config + " --http-addr :7700",
	} {
		m.expect(t, upgradeWith(lines), "insecure")
		m.expectProperty(t, "MainPID", pid)
	}

	m.expectRestart(t, upgradeWith(`EnvironmentFile=/open.env\nEnvironment=ROLLCALL_INSECURE=true ROLLCALL_ADVERTISE=127.0.0.1`)) // the container has no network
	m.run(t, "rm "+dropIn+"; systemctl daemon-reload; systemctl restart rollcall")
}

// runAgent leaves the agent running, for purge to stop.
func (m *machine) runAgent(t *testing.T) {
	const (
		unit  = "/usr/lib/systemd/system/rollcall-agent.service"
		file  = "/etc/rollcall-agent/services/self.yaml"
		pid   = "systemctl show --value --property MainPID rollcall-agent"
		epoch = `rollcall alive self -o json | grep -o '"epoch": *[0-9]*'`
	)
	m.run(t, "systemd-analyze verify --recursive-errors=no "+unit+"; systemd-analyze security --offline=yes --threshold=20 "+unit)
	m.expectLease(t)
	m.run(t, `echo 'service: {name: self, port: 7700, check: {tcp: "127.0.0.1:7700", interval: 1s}}' >`+file+`
		echo 'AGENT_FLAGS=--node m1 --ttl 1m' >>/etc/rollcall-agent/agent.env; systemctl enable --now rollcall-agent`)
	m.await(t, "rollcall alive self | grep self@m1")
	m.run(t, "echo 'service: {nmae: db}' >"+file+".yml; ! systemctl reload rollcall-agent")
	m.run(t, "echo 'service: {name: db}' >"+file+".yml; systemctl reload rollcall-agent")
	m.await(t, "rollcall alive db | grep db@m1")

	process, lease := m.run(t, pid), m.run(t, epoch)
	m.run(t, "dpkg --install /next.deb; test $("+pid+") != "+process)
	m.expectLease(t)
	m.await(t, epoch+" | grep -F '"+lease+"'")
	m.run(t, "systemctl stop rollcall-agent")
	m.await(t, "rollcall why agent:m1 2>&1 | grep left")
	m.run(t, "systemctl start rollcall-agent")
}

func (m *machine) purge(t *testing.T) {
	m.run(t, "rollcall secret new | install -m 640 -g rollcall /dev/stdin /etc/rollcall/cluster.secret; dpkg --remove rollcall")
	m.expectRemoved(t)
	m.run(t, "test -e "+config+"; dpkg --purge rollcall; test ! -e "+config+"; test -s /etc/rollcall/cluster.secret")
	m.expectRemoved(t)
}

// cycleRPM starts on the data that the .deb has left. The rpm database of a Debian is empty, hence --nodeps.
func (m *machine) cycleRPM(t *testing.T) {
	m.expect(t, "rpm --install --nodeps /rollcall.rpm", "systemctl enable --now rollcall")
	m.expectProperty(t, "ActiveState", "inactive")
	m.expect(t, "rpm --query --queryformat '[%{FILENAMES} %{FILEFLAGS:fflags}\n]' rollcall", config+" cn") // config, noreplace
	m.run(t, "echo 'log-level: debug' >>"+config+"; systemctl enable --now rollcall")
	m.expectLease(t)
	m.expectRestart(t, "rpm --reinstall --nodeps /rollcall.rpm") // runs the scripts as an upgrade does
	m.run(t, "rpm --erase rollcall; test -e "+config+".rpmsave")
	m.expectRemoved(t)
}

// uncommentSettings runs a secured node with backups and an audit log inside the sandbox. The node
// has to find its own address, and its cluster consists of itself.
func (m *machine) uncommentSettings(t *testing.T) {
	m.run(t, `dpkg --install /rollcall.deb; sed -i -E 's/^#([a-z-]+:)/\1/' `+config+`
		echo http://127.0.0.1:9/hook >/etc/rollcall/slack.url
		runuser -u rollcall -- rollcall server --config `+config+` --check-config
		sed -i -E '/^(advertise|join|bootstrap-expect|node-id):/d; s/^(backup-interval:).*/\1 1s/' `+config+`
		ip link add eth0 type veth; ip address add 10.0.0.2/24 dev eth0; ip link set eth0 up
		systemctl start rollcall`)
	m.await(t, admin+"rollcall evict web-1")
	m.await(t, "grep evict /var/log/rollcall/audit.log")
	m.await(t, `rollcall cluster backup --verify "$(ls -d /var/backups/rollcall/* | head -1)"`)
}
