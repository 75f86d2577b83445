package node

// CheckListenAddr checks an address of the process by the rule for the node's own addresses.
func CheckListenAddr(setting, addr string) error { return requireHostPort(setting, addr) }
