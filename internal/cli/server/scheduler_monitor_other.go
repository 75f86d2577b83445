//go:build !linux

package server

import "context"

// slowSchedulerMonitor does nothing: its benefit was measured on Linux only.
func slowSchedulerMonitor(context.Context) {}
