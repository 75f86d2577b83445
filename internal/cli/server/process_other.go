//go:build !linux

package server

import "context"

// portOwner finds no process: it is implemented for Linux only.
func portOwner(string, string) string { return "" }

// slowSchedulerMonitor does nothing: its benefit was measured on Linux only.
func slowSchedulerMonitor(context.Context) {}
