package manual_test

import (
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "github.com/rollcall/rollcall/"

// leaves import nothing of this module, and every package may import them.
var leaves = layer{imports: []string{"internal/lib/*", "internal/protocol/*", "internal/memory"}}

// layers says what the source of each package may import, which must be in an earlier line. A name
// that ends in /* stands for the packages under that folder. Tests may import from all earlier lines.
// The name registry includes its topics.
const layers = `
internal/tools/testenv internal/tools/flakes internal/tools/planted internal/tools/progress:
docs api/dashboard:
api/wire:
internal/advice internal/availability: api/wire
registry/expiry/internal/wheel registry/record:
registry/internal/digest registry/internal/ordered registry/internal/slotset:
registry/core: registry/record
registry/lease registry/policy registry/tables: registry/core registry/record registry/internal/*
registry/history registry/lock registry/mail registry/presence: registry/lease registry/core registry/record registry/internal/*
registry/expiry: registry/lease registry/core registry/internal/* registry/expiry/internal/wheel
registry/query: registry/core registry/lease registry/history registry/expiry registry/presence
registry: registry registry/internal/*
registry/watch registry/internal/testbed: registry
registry/sim internal/tools/replicatest: registry
internal/boltpages:
raftstore/damage raftstore/internal/journal raftstore/internal/failpoint raftstore/internal/chanlock raftstore/internal/raftlogger:
raftstore/internal/watchdog raftstore/internal/durable: raftstore/internal/failpoint
raftstore/internal/format: registry
raftstore/internal/boltfile raftstore/internal/raftfix: internal/boltpages raftstore/internal/*
raftstore/internal/replication: raftstore/internal/*
raftstore/internal/storetest: raftstore/damage raftstore/internal/*
raftstore/internal/raftlog: raftstore/internal/*
raftstore/internal/election: raftstore/internal/*
raftstore/internal/statedb: registry internal/boltpages raftstore/internal/*
raftstore/internal/snapshots: raftstore/damage raftstore/internal/*
raftstore/datadir: registry raftstore/damage raftstore/internal/*
raftstore: registry raftstore/damage raftstore/datadir raftstore/internal/*
gossip/gossiptest internal/peer/peertest:
gossip: gossip/gossiptest
internal/sdk/callback internal/sdk/bootclock internal/sdk/private internal/sdk/defaultlog internal/sdk/holding:
internal/sdk/transport: api/wire internal/sdk/callback internal/sdk/bootclock
internal/sdk/call internal/sdk/probing: api/wire internal/sdk/*
clientsdk: api/wire internal/sdk/*
clientsdk/js:
clientsdk/admin: api/wire clientsdk internal/sdk/*
internal/sdk/credentials: clientsdk internal/sdk/transport
clientsdk/outbox: clientsdk api/wire internal/boltpages internal/sdk/*
internal/catalog: api/wire registry
internal/catalog/ownhost:
internal/incident: api/wire registry internal/catalog internal/advice
internal/webhook internal/incident/notify/notifytest:
internal/incident/notify: api/wire internal/catalog internal/incident internal/webhook
internal/incident/ledger: api/wire registry internal/incident
internal/incident/receivers: api/wire registry internal/catalog internal/incident internal/incident/* internal/webhook
internal/job: api/wire registry internal/incident internal/incident/ledger
internal/incident/calendar: internal/job api/wire internal/incident
internal/incident/mailwatch: api/wire registry internal/incident internal/incident/ledger
internal/incident/evaluator: internal/incident/mailwatch internal/incident/calendar internal/job api/wire registry internal/catalog internal/incident internal/incident/ledger
internal/status: internal/job api/wire registry internal/catalog internal/incident internal/incident/*
internal/telemetry: internal/status api/wire registry internal/incident internal/incident/ledger
internal/tools/incidenttest: api/wire registry internal/catalog internal/incident internal/incident/* internal/status internal/telemetry internal/tools/replicatest internal/webhook
api/internal/backend api/internal/pagecache: api/wire registry registry/watch
api/internal/codec api/internal/ratelimit api/internal/rtt api/internal/tenancy api/internal/trace api/internal/workers: api/wire
api/internal/admission:
api/internal/render: api/internal/* api/wire registry registry/watch
api/internal/problem api/internal/backend/backendtest: api/internal/* api/wire registry registry/watch internal/tools/replicatest internal/advice
api/internal/budget: api/internal/*
api/internal/params api/internal/metrics: internal/availability internal/job api/internal/* api/wire registry registry/watch internal/catalog
api/internal/ticket: api/internal/* api/wire
api/internal/access api/internal/origin: internal/job api/internal/* api/wire registry registry/watch internal/catalog
api/internal/conns: api/internal/* api/wire
api/internal/longlived: api/internal/* api/wire
api/internal/ops: internal/job api/internal/* api/wire registry registry/watch internal/catalog internal/incident internal/incident/*
api/internal/exchange api/internal/snapshot api/internal/feed: api/internal/* api/wire registry registry/watch
api/internal/people: api/internal/* api/wire registry registry/watch
api/internal/catalogfeed: api/wire registry registry/watch internal/catalog
api/internal/scan: api/internal/* registry
api/internal/instances: api/internal/* api/wire registry internal/status
api/internal/search: api/internal/* api/wire registry internal/catalog internal/status
api/internal/rest api/internal/discovery api/internal/stream api/internal/session api/internal/loop: internal/availability internal/job internal/status api/internal/* api/wire api/dashboard docs registry registry/watch internal/incident internal/incident/*
api: api/internal/* api/wire registry registry/watch internal/status internal/catalog internal/incident internal/incident/*
internal/tools/routetest: api
api/consul/internal/filter api/consul/internal/definition: api/internal/* api/wire internal/catalog
api/dns api/consul: api api/consul/internal/* api/internal/* api/wire registry internal/catalog
internal/secret: api/wire
internal/peer: internal/secret
internal/collector: registry
internal/membership: internal/advice gossip raftstore raftstore/datadir internal/peer
internal/tools/history: api/wire
internal/backup: api/wire raftstore
internal/service: api api/wire internal/secret
internal/node/audit internal/node/pulse: registry
internal/node/forward internal/node/leader internal/node/recovery: api/wire raftstore raftstore/datadir registry internal/collector internal/peer
internal/node/lifecycle: gossip internal/peer
internal/node/space: api api/wire raftstore registry internal/collector internal/membership internal/peer internal/advice
internal/node/backups: api api/wire raftstore raftstore/datadir registry internal/backup internal/collector internal/node/forward internal/node/space
internal/node/config: api api/consul api/dns api/wire gossip raftstore/datadir registry internal/backup internal/incident/* internal/membership internal/peer internal/secret
internal/node: internal/node/* api api/consul api/dns api/wire gossip raftstore raftstore/datadir registry registry/watch internal/catalog internal/catalog/ownhost internal/collector internal/membership internal/peer internal/secret internal/backup internal/status internal/telemetry internal/incident internal/incident/* internal/advice
clientsdk/rollcalltest: api api/wire clientsdk internal/node internal/node/config registry internal/sdk/*
internal/agent/probe: api/wire clientsdk internal/catalog internal/sdk/*
internal/agent/state: internal/agent/probe internal/catalog
internal/agent/failover: api/wire clientsdk internal/sdk/*
internal/agent/link: api/wire clientsdk internal/catalog internal/sdk/*
internal/agent/servicefile:
internal/agent/docker: api/consul internal/agent/state internal/catalog
internal/agent: internal/agent/* api/consul api/dns api/wire clientsdk internal/catalog internal/catalog/ownhost internal/sdk/* internal/service
clientsdk/balancer: clientsdk api/wire
docs/examples/backend docs/examples/balanced docs/examples/scheduler docs/examples/shutdown: clientsdk clientsdk/*
internal/tools/shop: clientsdk api/wire internal/sdk/*
docs/examples/chat: api/wire clientsdk clientsdk/js internal/node internal/node/config
internal/demo: api api/wire clientsdk clientsdk/admin internal/catalog internal/incident/receivers internal/node internal/node/config internal/peer internal/sdk/*
internal/localcluster internal/loadgen/driver:
internal/loadgen: internal/loadgen/driver internal/localcluster api/wire
internal/tools/clustertest: internal/localcluster
internal/tools/proxytest: internal/tools/clustertest
internal/tools/lab: internal/tools/* internal/localcluster api/wire
internal/tools/backdate: raftstore raftstore/datadir registry
internal/tools/viewbench: api/wire internal/localcluster
internal/tools/nemesis: internal/tools/* internal/localcluster api api/wire clientsdk internal/membership raftstore internal/sdk/*
internal/cli/exit internal/cli/render: api/wire
internal/cli/flagparse: internal/cli/*
internal/cli/command: internal/cli/* api/wire clientsdk clientsdk/admin internal/catalog internal/secret internal/sdk/*
internal/cli/clitest: internal/cli/* internal/tools/testenv
internal/cli/supervise:
internal/cli/alert: registry/lease internal/webhook internal/cli/* api/wire clientsdk internal/catalog internal/incident internal/incident/* internal/sdk/*
internal/settings: internal/incident/receivers internal/cli/* internal/node/config internal/secret api api/wire
internal/cli/lease: registry/lease internal/incident internal/job internal/agent/probe internal/cli/* api/wire clientsdk clientsdk/admin internal/catalog internal/sdk/*
internal/cli/query internal/cli/mail: internal/webhook internal/incident internal/incident/* internal/cli/* api/wire clientsdk internal/catalog internal/sdk/*
internal/cli/incidents internal/cli/status: internal/availability registry/lease internal/cli/* clientsdk api/wire internal/catalog internal/incident internal/sdk/* internal/advice
internal/cli/access internal/cli/cluster: internal/cli/* api/wire clientsdk internal/node/recovery internal/secret internal/backup raftstore registry internal/sdk/* internal/advice
internal/cli/bench: internal/cli/* internal/loadgen internal/sdk/credentials
internal/cli/doctor: internal/cli/* api/wire clientsdk raftstore/datadir raftstore/damage internal/catalog internal/membership internal/secret internal/backup internal/settings internal/sdk/* internal/advice
internal/cli/server: internal/cli/* api clientsdk internal/demo internal/node internal/node/config internal/settings internal/membership internal/secret internal/service internal/sdk/*
internal/cli/agent: internal/cli/* api/consul api/wire internal/agent internal/agent/failover internal/agent/link internal/catalog internal/service internal/settings
internal/cli: internal/cli/* clientsdk internal/settings internal/sdk/*
internal/tools/manual: internal/cli
internal/tools/breadth: internal/localcluster api/wire clientsdk clientsdk/admin
cmd/rollcall: internal/cli
`

// topics are the packages that come with the name registry in layers.
var topics = strings.Fields(`
	registry/record registry/core registry/lease registry/policy registry/tables registry/history
	registry/lock registry/mail registry/presence registry/expiry registry/query`)

// layer is a line of layers.
type layer struct {
	line    int
	imports []string
}

func (l layer) allows(path string) bool {
	return slices.ContainsFunc(l.imports, func(name string) bool {
		if name == "registry" && slices.Contains(topics, path) {
			return true
		}
		folder, all := strings.CutSuffix(name, "*")
		return name == path || all && strings.HasPrefix(path, folder)
	})
}

// TestImportsGoDown checks every package against layers, as go/build/deps_test.go does for the
// standard library. External test packages (package x_test) are exempt, since nothing can import them.
func TestImportsGoDown(t *testing.T) {
	table, found := parseLayers(t), make(map[string]bool)
	for _, file := range goFiles(t) {
		dir := filepath.ToSlash(filepath.Dir(file))
		imports, external := readImports(t, file)
		if external {
			continue
		}
		found[dir] = true
		own, listed := table[dir]
		if !listed && !leaves.allows(dir) {
			t.Errorf("%s: add a line for its package to layers", file)
			continue
		}
		for _, imported := range imports {
			switch {
			case listed && leaves.allows(imported):
			case table[imported].line >= own.line:
				t.Errorf("%s imports %s, which must be in an earlier line of layers", file, imported)
			case !own.allows(imported) && !strings.HasSuffix(file, "_test.go"):
				t.Errorf("%s imports %s, which its line in layers does not name", file, imported)
			}
		}
	}
	for dir := range table {
		if !found[dir] {
			t.Errorf("%s is in layers, but is no package", dir)
		}
	}
}

// TestSDKImportsNothingUnderRaftstore exempts package rollcalltest, since it runs a node.
func TestSDKImportsNothingUnderRaftstore(t *testing.T) {
	checkImportsAvoid(t, "raftstore", func(dir string) bool {
		return isUnder(dir, "clientsdk") && dir != "clientsdk/rollcalltest" || isUnder(dir, "internal/sdk")
	})
}

func TestProductImportsNoTool(t *testing.T) {
	checkImportsAvoid(t, "internal/tools", func(dir string) bool {
		return isUnder(dir, "cmd") || isUnder(dir, "clientsdk")
	})
}

// checkImportsAvoid follows the imports of the selected packages' source to their ends, whatever
// layers allows. It fails if one of them is under folder.
func checkImportsAvoid(t *testing.T, folder string, selected func(dir string) bool) {
	t.Helper()
	imports := make(map[string][]string) // by package
	for _, file := range goFiles(t) {
		if !strings.HasSuffix(file, "_test.go") {
			dir := filepath.ToSlash(filepath.Dir(file))
			imported, _ := readImports(t, file)
			imports[dir] = append(imports[dir], imported...)
		}
	}

	seen := make(map[string]bool)
	var follow func(chain, dir string)
	follow = func(chain, dir string) {
		if isUnder(dir, folder) {
			t.Errorf("got the imports %s, want nothing under %s", chain, folder)
			return
		}
		if seen[dir] {
			return
		}
		seen[dir] = true
		for _, imported := range imports[dir] {
			follow(chain+" → "+imported, imported)
		}
	}

	for dir := range imports {
		if selected(dir) {
			follow(dir, dir)
		}
	}
}

// isUnder reports whether dir is folder, or lies in it.
func isUnder(dir, folder string) bool { return strings.HasPrefix(dir+"/", folder+"/") }

func parseLayers(t *testing.T) map[string]layer {
	t.Helper()
	table := make(map[string]layer)
	for i, line := range strings.Split(layers, "\n") {
		packages, imports, _ := strings.Cut(line, ":")
		for path := range strings.FieldsSeq(packages) {
			if _, twice := table[path]; twice {
				t.Errorf("%s is twice in layers", path)
			}
			table[path] = layer{i, strings.Fields(imports)}
		}
	}
	return table
}

// goFiles returns the Go files of the main module, relative to its root.
func goFiles(t *testing.T) (files []string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(checkout), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name := entry.Name()
		if entry.IsDir() && path != "." && (name == "testdata" || name == "node_modules" || strings.HasPrefix(name, ".") || isModule(path)) {
			return fs.SkipDir
		}
		if !entry.IsDir() && strings.HasSuffix(name, ".go") {
			files = append(files, path)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func isModule(dir string) bool {
	_, err := os.Stat(filepath.Join(checkout, dir, "go.mod"))
	return err == nil
}

// readImports returns the packages of this module that a file imports, and whether the file is in an
// external test package.
func readImports(t *testing.T, name string) (imports []string, external bool) {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(checkout, name), nil, parser.ImportsOnly)
	if err != nil {
		t.Fatal(err)
	}
	for _, spec := range file.Imports {
		imported, _ := strconv.Unquote(spec.Path.Value) // the parser has checked it
		if ours, ok := strings.CutPrefix(imported, module); ok {
			imports = append(imports, ours)
		}
	}
	return imports, strings.HasSuffix(file.Name.Name, "_test")
}
