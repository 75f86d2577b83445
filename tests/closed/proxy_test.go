//go:build deploy && linux

package closed_test

import (
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/clustertest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// nginxConfig takes the directory for temporary files. With the default Host, only the added header shows the proxy.
const nginxConfig = `daemon off;
master_process off;
pid %[1]s/nginx.pid;
events {}
http {
    access_log off;
    client_body_temp_path %[1]s/body;
    proxy_temp_path %[1]s/proxy;
    fastcgi_temp_path %[1]s/fastcgi;
    uwsgi_temp_path %[1]s/uwsgi;
    scgi_temp_path %[1]s/scgi;
    server {
        listen 8080;
        location / {
            proxy_pass http://127.0.0.1:7700;
            proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
        }
    }
}`

func TestAProxyDoesNotOpenANodeOnLoopback(t *testing.T) {
	needLab(t)
	testenv.NeedPrograms(t, "nginx")

	for _, command := range []string{"server", "dev", "dev --demo"} {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			proxy := startBehindNginx(t, command)

			wantRefusals(t, tryHTTP(proxy, nodeRequests, http.StatusForbidden))
		})
	}

	t.Run("server --insecure", func(t *testing.T) {
		t.Parallel()
		proxy := startBehindNginx(t, "server --insecure")

		testenv.Retry(t, startTimeout, func() error { return wantSuccesses(tryHTTP(proxy, nodeRequests), len(nodeRequests)) })
	})
}

// startBehindNginx starts a node with nginx on the same machine, and returns the address of nginx.
func startBehindNginx(t *testing.T, command string) string {
	m := newMachine(t)
	m.mustStart(way{args: strings.Fields(command)})

	m.create("nginx.conf", fmt.Sprintf(nginxConfig, m.root))
	nginx := clustertest.NewProcess(t, "nginx")
	nginx.Launch = m.host.Launch
	check(t, nginx.Start(exec.Command("nginx", "-e", "stderr", "-p", m.root, "-c", "nginx.conf")))

	addr := m.Addr + ":8080"
	testenv.Retry(t, startTimeout, func() error {
		check(t, nginx.ExitError())
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	return addr
}
