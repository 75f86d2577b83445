package definition

import "cmp"

// extension is a key of a check that Consul does not have.
type extension struct {
	key   string
	isSet bool
	kind  checkKind
	// onlyInFile says why the API refuses the key, if it does.
	onlyInFile string
}

// checkKind is the kind of check that a key needs.
type checkKind struct {
	name    string
	isGiven bool
}

const (
	wouldReadBodies  = "any client could read a whole response with it"
	wouldSendSecrets = "any client could have the secret sent to itself"
)

func (d checkDefinition) extensions() []extension {
	http := checkKind{"an http check", d.HTTP != ""}
	dns := checkKind{"a dns check", d.DNS != ""}
	network := checkKind{"an http, tcp, grpc or dns check", cmp.Or(d.HTTP, d.TCP, d.GRPC, d.DNS) != ""}

	return []extension{
		{key: "status_codes", isSet: len(d.StatusCodes) > 0, kind: http},
		{key: "body_contains", isSet: len(d.BodyContains) > 0, kind: http, onlyInFile: wouldReadBodies},
		{key: "body_not_contains", isSet: len(d.BodyNotContains) > 0, kind: http, onlyInFile: wouldReadBodies},
		{key: "body_json", isSet: len(d.BodyJSON) > 0, kind: http, onlyInFile: wouldReadBodies},
		{key: "header_files", isSet: len(d.HeaderFiles) > 0, kind: http, onlyInFile: wouldSendSecrets},
		{key: "bearer_token_file", isSet: d.BearerTokenFile != "", kind: http, onlyInFile: wouldSendSecrets},
		{key: "max_response_time", isSet: d.MaxResponseTime != 0, kind: network},
		{key: "dns_type", isSet: d.DNSType != "", kind: dns},
		{key: "dns_server", isSet: d.DNSServer != "", kind: dns},
		{key: "dns_values", isSet: len(d.DNSValues) > 0, kind: dns},
	}
}

// checkExtensions refuses a key that would have no effect on this kind of check, or that only a file may have.
func (rules Rules) checkExtensions(d checkDefinition) error {
	for _, e := range d.extensions() {
		if !e.isSet {
			continue
		}

		if e.onlyInFile != "" && !rules.inFile {
			return e.refuse("works only in a file of an agent's --services, because " + e.onlyInFile + ": put the check into such a file")
		}
		if !e.kind.isGiven {
			return e.refuse("needs " + e.kind.name + ": remove the key, or change the kind of the check")
		}
	}
	return nil
}

func (e extension) refuse(reason string) error {
	err := invalid("Invalid check: %s %s", e.key, reason)
	return &keyError{path: []string{e.key}, text: err.Error(), cause: err}
}
