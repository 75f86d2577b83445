//go:build deploy && linux

package recipes_test

import (
	"os/exec"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// goImports has the packages that the recipe may use. The blank variable keeps the unused ones from failing the build.
const goImports = `package main

import ("context"; "log"; "log/slog"; "net"; "net/http"; "os"; "os/signal"; "syscall"; "time"; "github.com/rollcall/rollcall/clientsdk")

var _ = []any{context.Background, log.Fatal, slog.Default, net.Listen, http.Serve, os.Exit, signal.Notify, syscall.SIGTERM, time.Now, clientsdk.New}
`

var goRow = row{
	name: "go",
	prepare: func(t *testing.T, dir string) {
		main := goImports + "func main() {\n" + readBlock(t, "docs/guides/sdk.md", "go", "client.Serve(") + "}\n"
		mainFile := writeFile(t, dir, "main.go", main)
		appFile := writeFile(t, dir, "app.go", readApp(t, "web/app.go"))
		clustertest.Output(t, exec.Command("go", "build", "-C", checkout, "-ldflags=-s", "-o", dir+"/web", mainFile, appFile))
		writeStart(t, dir, "./web")
	},
	cells: server{port: 8080, killed: "heartbeat", panicked: "heartbeat"}.cells([]string{"deploy"}),
}
