//go:build !linux

package localcluster

import "syscall"

// childAttributes returns nil: only Linux can signal a child when its parent dies.
func childAttributes() *syscall.SysProcAttr { return nil }
