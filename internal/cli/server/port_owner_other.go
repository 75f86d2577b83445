//go:build !linux

package server

// portOwner finds no process: it is implemented for Linux only.
func portOwner(string, string) string { return "" }
