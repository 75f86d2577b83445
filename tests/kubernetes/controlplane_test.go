//go:build deploy && linux

package kubernetes_test

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/clustertest"
	"github.com/rollcall/rollcall/internal/tools/lab"
	"github.com/rollcall/rollcall/internal/tools/localcluster"
)

const (
	apiURL   = "https://127.0.0.1:6443"
	apiToken = "test"
	machines = 3
	maxPods  = 48 // that ever run, each with an address of its own
)

// controlPlane is a client of the API server.
type controlPlane struct{ client *http.Client }

// startControlPlane starts Kubernetes with three machines and a stock of volumes, and points helm and kubectl at it.
func startControlPlane(t *testing.T) *controlPlane {
	path := func(name string) string { return filepath.Join(labDir, name) }
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	der, err := x509.MarshalECPrivateKey(key)
	must(t, err)
	must(t, os.WriteFile(path("accounts.key"), pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der}), 0o600))
	must(t, os.WriteFile(path("tokens.csv"), []byte(apiToken+",admin,1,system:masters\n"), 0o600))
	must(t, os.WriteFile(path("kubeconfig"), fmt.Appendf(nil, `{apiVersion: v1, kind: Config, current-context: lab,
  clusters: [{name: lab, cluster: {server: %q, certificate-authority: apiserver.crt}}],
  users: [{name: lab, user: {token: %s}}], contexts: [{name: lab, context: {cluster: lab, user: lab}}]}`, apiURL, apiToken), 0o600))
	t.Setenv("KUBECONFIG", path("kubeconfig"))
	t.Setenv("HOME", labDir) // for the caches of helm and kubectl

	start := func(program string, args ...string) *localcluster.Process {
		return clustertest.StartProcess(t, program, exec.Command(program, args...))
	}
	etcd := start("etcd", "--data-dir", path("etcd"))
	server := start("kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--cert-dir="+labDir, "--bind-address=127.0.0.1",
		"--advertise-address="+lab.Caller, "--token-auth-file="+path("tokens.csv"), "--service-cluster-ip-range=10.96.0.0/24",
		"--service-account-issuer="+apiURL, "--service-account-key-file="+path("accounts.key"),
		"--service-account-signing-key-file="+path("accounts.key"), "--disable-admission-plugins=TaintNodesByCondition")
	roots := x509.NewCertPool()
	api := &controlPlane{&http.Client{Timeout: timeout, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true}}}
	clustertest.Await(t, timeout, func(context.Context) error {
		if certificates, err := os.ReadFile(path("apiserver.crt")); !roots.AppendCertsFromPEM(certificates) {
			return fmt.Errorf("the API server has no certificate: %w", err)
		}
		return api.get("/readyz", nil)
	}, etcd, server)
	common := []string{"--kubeconfig=" + path("kubeconfig"), "--leader-elect=false", "--secure-port=0"}
	start("kube-scheduler", common...)
	start("kube-controller-manager", append(common, "--pvclaimbinder-sync-period=1s",
		"--controllers=statefulset,serviceaccount,endpointslice,disruption,garbagecollector,persistentvolume-binder,pvc-protection")...)
	api.addMachinesAndVolumes(t)
	return api
}

func (c *controlPlane) addMachinesAndVolumes(t *testing.T) {
	addMachine := func(name, taints string) {
		must(t, c.call("POST", "/api/v1/nodes", fmt.Sprintf(`{"metadata": {"name": %q, "labels": {"kubernetes.io/hostname": %[1]q}},
			"spec": {"taints": [%s]}, "status": {"allocatable": {"cpu": "8", "memory": "32Gi", "pods": "110"}}}`, name, taints), nil))
	}
	addMachine("control-plane", `{"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"}`)
	for i := range machines {
		addMachine(fmt.Sprint("machine-", i), "")
	}
	for i := range maxPods {
		must(t, c.call("POST", "/api/v1/persistentvolumes", fmt.Sprintf(`{"metadata": {"name": "volume-%d"},
			"spec": {"capacity": {"storage": "100Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/unused"}}}`, i), nil))
	}
}

func (c *controlPlane) get(path string, out any) error { return c.call("GET", path, "", out) }

// call sends a JSON body, and decodes the response into out unless that is nil.
func (c *controlPlane) call(method, path, body string, out any) error {
	request, err := http.NewRequest(method, apiURL+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Authorization", "Bearer "+apiToken)
	request.Header.Set("Content-Type", "application/json")
	if method == "PATCH" {
		request.Header.Set("Content-Type", "application/strategic-merge-patch+json")
	}
	response, err := c.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	switch {
	case err != nil:
		return err
	case response.StatusCode >= 300:
		return fmt.Errorf("%s %s: %s: %s", method, path, response.Status, bytes.TrimSpace(text))
	case out != nil:
		return json.Unmarshal(text, out)
	}
	return nil
}

// The parts of Kubernetes objects that the tests read.
type (
	metadata struct {
		Name, Namespace, UID, DeletionTimestamp string
		Labels, Annotations                     map[string]string
		Generation                              int
	}
	pod struct {
		Metadata metadata
		Spec     struct {
			NodeName, Hostname, ServiceAccountName string
			SecurityContext                        struct{ RunAsUser, RunAsGroup, FSGroup int }
			Containers                             []container
			Volumes                                []volume
		}
	}
	container struct {
		Args []string
		Env  []struct {
			Name, Value string
			ValueFrom   *fieldSource
		}
		Ports []struct {
			Name          string
			ContainerPort int
		}
		VolumeMounts []struct {
			Name, MountPath string
			ReadOnly        bool
		}
		StartupProbe, LivenessProbe, ReadinessProbe probe
	}
	probe struct {
		HTTPGet                         struct{ Path, Port string }
		PeriodSeconds, FailureThreshold int
	}
	fieldSource struct{ FieldRef struct{ FieldPath string } }
	volume      struct {
		Name                  string
		PersistentVolumeClaim *struct{ ClaimName string }
		EmptyDir              *struct{}
		Secret                *struct {
			SecretName  string
			DefaultMode os.FileMode
		}
		DownwardAPI *struct {
			DefaultMode os.FileMode
			Items       []struct {
				fieldSource
				Path string
			}
		}
	}
)

// inNamespace returns the path of a core resource, such as pods/NAME.
func inNamespace(namespace, resource string) string {
	return "/api/v1/namespaces/" + namespace + "/" + resource
}
