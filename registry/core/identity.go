package core

// Identity names an id of a namespace.
type Identity struct{ NS, ID string }
