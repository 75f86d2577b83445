//go:build !planted

package core

// Planted says that Faults take effect.
const Planted = false
