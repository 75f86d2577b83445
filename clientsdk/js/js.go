// Package js holds the JavaScript client, so that a Go program can serve it to browsers.
// README.md describes the client, and `make js` builds it.
package js

import _ "embed" // for Module

// Module is the client as one ES module. Serve it with the type text/javascript.
//
//go:embed dist/rollcall.js
var Module []byte
