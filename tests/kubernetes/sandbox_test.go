//go:build deploy && linux

package kubernetes_test

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/rollcall/rollcall/internal/tools/lab"
	"github.com/rollcall/rollcall/internal/tools/localcluster"
)

// sandbox is what a container runtime makes of a pod: a read-only root with only the binary and the
// volumes, and the pod's address, host name, user and environment.
type sandbox struct {
	pod            pod
	host           *lab.Host
	ready, deleted atomic.Bool
}

func (s *sandbox) root() string { return filepath.Join(s.host.Dir, "root") }

func (s *sandbox) start(api *controlPlane) error {
	if err := s.mountRoot(api); err != nil {
		return err
	}
	inNetwork := s.host.Launch
	s.host.Launch = func(cmd *exec.Cmd) error {
		user := s.pod.Spec.SecurityContext
		cmd.SysProcAttr.Chroot = s.root()
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: uint32(user.RunAsUser), Gid: uint32(user.RunAsGroup), Groups: []uint32{uint32(user.FSGroup)}}
		if err := unix.Unshare(unix.CLONE_NEWUTS); err != nil {
			return err
		}
		return errors.Join(unix.Sethostname([]byte(s.pod.Spec.Hostname)), inNetwork(cmd))
	}
	return s.host.Start(s.command(s.pod.Spec.Containers[0].Args...))
}

// command returns a command with the container's environment, whose $(REFERENCES) are expanded.
func (s *sandbox) command(args ...string) *exec.Cmd {
	cmd := &exec.Cmd{Path: "/rollcall", Args: append([]string{"/rollcall"}, args...), Dir: "/"}
	var references []string
	for _, v := range s.pod.Spec.Containers[0].Env {
		value := strings.NewReplacer(references...).Replace(v.Value)
		if v.ValueFrom != nil {
			value = s.field(*v.ValueFrom)
		}
		cmd.Env, references = append(cmd.Env, v.Name+"="+value), append(references, "$("+v.Name+")", value)
	}
	return cmd
}

func (s *sandbox) field(source fieldSource) string {
	fields := map[string]string{"metadata.name": s.pod.Metadata.Name, "status.podIP": s.host.Addr}
	for key, value := range s.pod.Metadata.Annotations {
		fields["metadata.annotations['"+key+"']"] = value
	}
	return fields[source.FieldRef.FieldPath]
}

// exec runs rollcall in the container, as kubectl exec -i does, and returns its standard output.
func (s *sandbox) exec(input string, args ...string) (string, error) {
	out, err := s.execRaw(input, args...)
	return strings.TrimSpace(out), err
}

// execRaw is exec for output that is not text.
func (s *sandbox) execRaw(input string, args ...string) (string, error) {
	stdin, w, err := os.Pipe()
	if err != nil {
		return "", err
	}
	defer stdin.Close()
	go func() {
		_, _ = w.WriteString(input) // fails if the command reads less
		w.Close()
	}()
	if err := stdin.Chown(s.pod.Spec.SecurityContext.RunAsUser, -1); err != nil { // as runc does
		return "", err
	}
	var stdout strings.Builder
	cmd := s.command(args...)
	cmd.Stdin, cmd.Stdout = stdin, &stdout
	p := &localcluster.Process{Name: "rollcall", LogFile: filepath.Join(s.host.Dir, "exec.log"), Launch: s.host.Launch}
	if err := p.Start(cmd); err != nil {
		return "", err
	}
	if <-p.Done(); !cmd.ProcessState.Success() {
		return "", fmt.Errorf("%v: %w\n%s", args, p.ExitError(), &stdout)
	}
	return stdout.String(), nil
}

var probeClient = &http.Client{Timeout: timeout, Transport: &http.Transport{DisableKeepAlives: true}}

func (s *sandbox) probe(p probe) error {
	for _, port := range s.pod.Spec.Containers[0].Ports {
		if port.Name != p.HTTPGet.Port {
			continue
		}
		response, err := probeClient.Get(fmt.Sprintf("http://%s:%d%s", s.host.Addr, port.ContainerPort, p.HTTPGet.Path))
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if response.StatusCode != http.StatusOK {
			return errors.New(response.Status)
		}
		return nil
	}
	return fmt.Errorf("the container has no port %q", p.HTTPGet.Port)
}

func (s *sandbox) mountRoot(api *controlPlane) error {
	in := func(path string) string { return filepath.Join(s.root(), path) }
	resolver := fmt.Sprintf("nameserver %s\nsearch %s.svc.%[3]s svc.%[3]s %[3]s\noptions ndots:5\n", lab.Caller, s.pod.Metadata.Namespace, clusterDomain)
	errs := []error{
		os.MkdirAll(in("etc"), 0o755), os.WriteFile(in("etc/resolv.conf"), []byte(resolver), 0o644),
		os.WriteFile(in("etc/hosts"), []byte("127.0.0.1 localhost\n"), 0o644),
		os.Mkdir(in("proc"), 0o755), unix.Mount("proc", in("proc"), "proc", 0, ""),
		os.Mkdir(in("dev"), 0o755), os.Symlink("/proc/self/fd/0", in("dev/stdin")),
		os.WriteFile(in("rollcall"), nil, 0o755), bind(binary, in("rollcall"), true),
	}
	dirs := map[string]string{}
	for _, v := range s.pod.Spec.Volumes {
		dir, err := s.prepareVolume(api, v)
		dirs[v.Name], errs = dir, append(errs, err)
	}
	for _, m := range s.pod.Spec.Containers[0].VolumeMounts {
		errs = append(errs, os.Mkdir(in(m.MountPath), 0o755), bind(dirs[m.Name], in(m.MountPath), m.ReadOnly))
	}
	return errors.Join(append(errs, bind(s.root(), s.root(), true))...)
}

func bind(source, target string, readOnly bool) error {
	err := unix.Mount(source, target, "", unix.MS_BIND|unix.MS_REC, "")
	if err == nil && readOnly {
		err = unix.Mount("", target, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, "")
	}
	return err
}

// prepareVolume returns the directory of a volume. That of a claim lasts as long as the claim.
func (s *sandbox) prepareVolume(api *controlPlane, v volume) (string, error) {
	var object struct {
		Metadata metadata
		Data     map[string][]byte
	}
	dir, namespace, group := filepath.Join(s.host.Dir, v.Name), s.pod.Metadata.Namespace, s.pod.Spec.SecurityContext.FSGroup
	switch {
	case v.PersistentVolumeClaim != nil:
		if err := api.get(inNamespace(namespace, "persistentvolumeclaims/"+v.PersistentVolumeClaim.ClaimName), &object); err != nil {
			return "", err
		}
		dir = filepath.Join(labDir, object.Metadata.UID)
		return dir, errors.Join(os.MkdirAll(filepath.Join(dir, "lost+found"), 0o700), giveToGroup(dir, group, 0o660))
	case v.EmptyDir != nil:
		return dir, errors.Join(os.MkdirAll(dir, 0o777), giveToGroup(dir, group, 0o660))
	case v.Secret != nil:
		err := api.get(inNamespace(namespace, "secrets/"+v.Secret.SecretName), &object)
		return dir, errors.Join(err, project(dir, object.Data, v.Secret.DefaultMode), giveToGroup(dir, group, 0o440))
	case v.DownwardAPI != nil:
		files := map[string][]byte{}
		for _, item := range v.DownwardAPI.Items {
			files[item.Path] = []byte(s.field(item.fieldSource))
		}
		return dir, errors.Join(project(dir, files, v.DownwardAPI.DefaultMode), giveToGroup(dir, group, 0o440))
	}
	return "", fmt.Errorf("volume %s is of an unknown kind", v.Name)
}

// project writes files as the kubelet does: behind two symbolic links.
func project(dir string, files map[string][]byte, mode os.FileMode) error {
	errs := []error{os.MkdirAll(filepath.Join(dir, "..1"), 0o755), os.Symlink("..1", filepath.Join(dir, "..data"))}
	for name, content := range files {
		errs = append(errs, os.WriteFile(filepath.Join(dir, "..1", name), content, mode), os.Symlink("..data/"+name, filepath.Join(dir, name)))
	}
	return errors.Join(errs...)
}

// giveToGroup applies fsGroup to every file, as some storage drivers do at each start.
func giveToGroup(dir string, group int, rights os.FileMode) error {
	return filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err != nil || info.Mode()&fs.ModeSymlink != 0 {
			return err
		}
		mode := info.Mode() | rights
		if info.IsDir() {
			mode |= 0o110 | fs.ModeSetgid
		}
		return errors.Join(os.Chown(path, -1, group), os.Chmod(path, mode))
	})
}
