package command

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// jsonFlag is short for --output json; [Output] applies it.
const jsonFlag = "json"

// addJSONFlag adds --json. It is hidden, so that the help shows one way to choose the format.
func addJSONFlag(cmd *cobra.Command) {
	cmd.Flags().Bool(jsonFlag, false, "the same as --output json")
	cmd.Flags().Lookup(jsonFlag).Hidden = true
}

// acceptNamespace makes --namespace another name of --ns, for a command and all below it.
func acceptNamespace(cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		acceptNamespace(sub)
	}
	if cmd.Flags().Lookup("ns") == nil {
		return
	}

	cmd.Flags().SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		if name == "namespace" {
			return "ns"
		}
		return pflag.NormalizedName(name)
	})
}
