//go:build pinned

package interop

// No build has this file. It keeps the harness of the published tests in go.mod.
import _ "github.com/hashicorp/consul/sdk/testutil"
