// Command rollcall is the whole product in one binary: the server, the client commands, and
// the tools for operators. The commands are in internal/cli.
package main

import (
	"os"

	_ "golang.org/x/crypto/x509roots/fallback" // the image has no CA certificates, and receivers use TLS

	"github.com/rollcall/rollcall/internal/cli"
)

// version is set by the linker in releases (-X main.version=v1.2.3).
var version string

func main() {
	cli.RelaxGarbageCollector(os.Args[1:])
	os.Exit(cli.Run(version, os.Args[1:], os.Stdout, os.Stderr))
}
