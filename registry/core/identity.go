package core

// Identity is an id together with its namespace.
type Identity struct{ NS, ID string }
