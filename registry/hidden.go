package registry

import "strings"

// hiddenPrefix begins the namespace in which the Consul API keeps the records of the namespace
// that follows it. Clients cannot name it, because of the colon.
const hiddenPrefix = "consul:"

// parentNamespace returns the namespace in which a lease of ns has its parent. A record belongs
// to the lease of an agent, which clients see.
func parentNamespace(ns string) string { return strings.TrimPrefix(ns, hiddenPrefix) }

func isHidden(ns string) bool { return strings.HasPrefix(ns, hiddenPrefix) }
