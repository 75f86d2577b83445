// Package interop tests rollcall with clients that have to be built from source: the published
// tests of hashicorp/consul/api, consul-template, and two providers of Traefik. Run it with make
// interop.
//
// The tests build the clients into dist/interop and run them as processes, so this package
// imports none of them. They use bin/rollcall, or the program that ROLLCALL_BIN names by its
// absolute path.
package interop
