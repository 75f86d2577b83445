//go:build !failpoint

package cli

// failpoints is the warning that rollcall version prints in builds with the tag
// failpoint. It is empty in all other builds.
const failpoints = ""
