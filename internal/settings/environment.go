package settings

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rollcall/rollcall/internal/cli/flagparse"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// clientVariables are read by client commands, or set by rollcall run, lock and watch for
// the commands that they start.
var clientVariables = []string{
	"ADDR", "CACERT", "NS", "OUTPUT", "TIMEOUT", "TOKEN", "TOKEN_FILE",
	"ID", "EPOCH", "LOCK", "LOCK_HOLDERS", "EVENT_ID", "EVENT_SERVICE", "EVENT_TEXT", "EVENT_TYPE",
}

// serviceLink matches the variables, as NAME=VALUE, that Kubernetes sets in every pod for a
// service whose name begins with rollcall.
var serviceLink = regexp.MustCompile(`^\w+_(SERVICE_(HOST|PORT(_\w+)?)=|PORT_\d+_(TCP|UDP|SCTP)(_PROTO|_PORT|_ADDR)?=|PORT=(tcp|udp|sctp)://)`)

// VariableWarnings returns a warning for each ROLLCALL_ variable that nothing reads. Unless
// all is set it omits names that resemble no known one, since scripts around a client may
// have variables of their own. No warning quotes a value, which may be a secret.
func VariableWarnings(all bool) (warnings []string) {
	known := knownVariables()
	for _, entry := range os.Environ() {
		variable, value, _ := strings.Cut(entry, "=")
		name, ours := strings.CutPrefix(variable, flagparse.VariablePrefix)
		if !ours || value == "" || slices.Contains(known, name) || serviceLink.MatchString(entry) {
			continue
		}
		advice := "rollcall server --help lists the settings"
		switch similar := similarNames(name, known); {
		case name == "SECRET":
			advice = "save the secret in a file, and name that file in ROLLCALL_SECRET_FILE"
		case name == "NAMESPACE":
			advice = "did you mean ROLLCALL_NS?"
		case len(similar) > 0:
			advice = "did you mean " + flagparse.VariablePrefix + strings.Join(similar, " or "+flagparse.VariablePrefix) + "?"
		case !all:
			continue
		}
		warnings = append(warnings, fmt.Sprintf("the environment variable %s is ignored: %s", render.Printable(variable), advice))
	}
	return warnings
}

// knownVariables returns the names of all variables, without their prefix.
func knownVariables() []string {
	known := append([]string{"CONFIG"}, clientVariables...)
	new(Server).flags().VisitAll(func(f *pflag.Flag) {
		known = append(known, strings.TrimPrefix(flagparse.Variable(f.Name), flagparse.VariablePrefix))
	})
	return known
}

// similarNames picks the known names that cobra would suggest for a mistyped command.
func similarNames(name string, known []string) []string {
	parent := cobra.Command{SuggestionsMinimumDistance: min(2, (len(name)+1)/3)}
	for _, candidate := range known {
		parent.AddCommand(&cobra.Command{Use: candidate, Run: func(*cobra.Command, []string) {}})
	}
	return parent.SuggestionsFor(name)
}
