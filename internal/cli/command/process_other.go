//go:build !linux

package command

import "os/exec"

// EndChildWithParent does nothing: only Linux can signal a child when its parent dies.
func EndChildWithParent(*exec.Cmd) (release func()) { return func() {} }
