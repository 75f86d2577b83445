// Package interop tests rollcall with programs that were written for Consul.
//
// make test-consul runs the published tests of hashicorp/consul/api, replays the requests of
// Spring Cloud Consul, Nomad, Ocelot and APISIX to agents of rollcall and of Consul, and sends requests
// through Traefik and HAProxy while agents and servers fail. It needs consul, traefik and haproxy in
// PATH. make interop adds consul-template, which it builds into dist/interop. make bench-agent
// measures an agent, and make bench-traffic compares the failed requests with Consul's.
//
// The tests use bin/rollcall, or the program that ROLLCALL_BIN names by its absolute path.
package interop
