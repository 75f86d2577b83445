// Package oracle sends the same HTTP and DNS requests to HashiCorp Consul and to rollcall, and
// compares the responses. Run it with make test-oracle.
//
// The requests are the sequences in testdata/cases.txt, and seeded ones from
// testdata/grammar.txt. A difference fails the test unless a rule in rules_test.go accepts it.
// reasons_test.go explains each rule. Where Consul has changed since 1.7.3, rollcall follows 1.22.
//
// The tests use no tokens and only one server. They do not compare the texts of errors, the order
// of lists or the names in SRV records.
//
// The tests use the consul in PATH, and bin/rollcall or the program that ROLLCALL_BIN names by
// its absolute path.
package oracle
