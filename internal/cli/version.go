package cli

import (
	"cmp"
	"fmt"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// versionText returns the version that was set by the linker, else the version
// of the module or of the clone, else "dev".
func versionText(version string) string {
	if version != "" {
		return version
	}
	info, ok := debug.ReadBuildInfo()
	if !ok || info.Main.Version == "" || info.Main.Version == "(devel)" {
		return cmp.Or(goRunVersion(), "dev")
	}
	return info.Main.Version
}

// commitHash returns the commit that the go command has recorded, or "". For sources that were unpacked
// inside an unrelated repository, it records the commit of that repository, but no version.
func commitHash() string {
	info, ok := debug.ReadBuildInfo()
	if !ok || info.Main.Version == "(devel)" {
		return ""
	}
	for _, s := range info.Settings {
		if s.Key == "vcs.revision" {
			return s.Value
		}
	}
	return ""
}

func versionFields(version string) map[string]string {
	fields := map[string]string{
		"version": version, "commit": commitHash(), "go": runtime.Version(), "os": runtime.GOOS, "arch": runtime.GOARCH,
	}
	if failpoints != "" {
		fields["failpoints"] = failpoints
	}
	return fields
}

func versionLine(version string) string {
	return fmt.Sprintf("rollcall %s (%s, %s/%s)", version, runtime.Version(), runtime.GOOS, runtime.GOARCH)
}

func newVersionCmd(version string) *cobra.Command {
	var o command.Output
	cmd := &cobra.Command{
		Use:   "version",
		Short: "Print the version of this binary",
		RunE: func(cmd *cobra.Command, _ []string) error {
			w := cmd.OutOrStdout()
			if o.WantsJSON() {
				return render.PrintJSON(w, versionFields(version))
			}
			fmt.Fprintln(w, versionLine(version))
			if failpoints != "" {
				fmt.Fprintln(w, failpoints)
			}
			return nil
		},
	}
	o.AddFlags(cmd)
	return cmd
}
