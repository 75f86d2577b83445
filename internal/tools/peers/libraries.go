package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
)

// library names the client through which an entry reaches its servers.
type library string

const (
	handWritten library = "hand-written" // speaks the protocol itself, with less CPU time than a real client

	// rollcall's clients have the version of its server.
	goSDK    library = "Go SDK"
	jsClient library = "JavaScript client"

	etcdClient   library = "etcd client"
	goRedis      library = "go-redis"
	natsGo       library = "nats.go"
	centrifugeJS library = "centrifuge-js"
)

var goModules = map[library]string{
	etcdClient: "go.etcd.io/etcd/client/v3",
	goRedis:    "github.com/redis/go-redis/v9",
	natsGo:     "github.com/nats-io/nats.go",
}

// version returns the version of a peer's client, or "" if it has none.
func (l library) version(checkout string) string {
	if l == centrifugeJS {
		var manifest struct{ Version string }
		text, _ := os.ReadFile(filepath.Join(checkout, peopleDir, "node_modules/centrifuge/package.json"))
		_ = json.Unmarshal(text, &manifest) // without the package, the measurement fails
		return manifest.Version
	}

	if build, ok := debug.ReadBuildInfo(); ok {
		for _, module := range build.Deps {
			if module.Path == goModules[l] {
				return strings.TrimPrefix(module.Version, "v")
			}
		}
	}
	return ""
}

// describe returns the name of a library with the version that was measured.
func (r *result) describe(l library) string {
	return strings.TrimSpace(string(l) + " " + r.Libraries[l])
}

// needsNode reports whether the clients of a workload run in Node.js.
func (w *workload) needsNode() bool {
	return slices.ContainsFunc(w.entries, func(e *entry) bool { return e.library == jsClient || e.library == centrifugeJS })
}
