//go:build failpoint

package cli

const failpoints = "built to fail on purpose (ROLLCALL_FAIL): for tests only"
