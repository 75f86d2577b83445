package policy

// BackupRole is the stored role of a reader's token that may also take backups. The API shows it as
// a reader's, because responses gain no roles.
const BackupRole = "reader+backup"

// The stored roles of ping keys, without and with the right to store output. Ping keys are kept like
// tokens, so that a restore revives no revoked one. Nobody may propose them below core.JobRules.
const (
	PingRole       = "ping"
	PingOutputRole = "ping+output"
)

// IsPingKey reports whether the token is a ping key, which the API shows apart from tokens.
func (t *Token) IsPingKey() bool { return t.Role == PingRole || t.Role == PingOutputRole }

// NoService is the only element of Token.Services if the token may enter no service. It is the
// service of the leases that have none, so every release that knows services enforces it.
const NoService = ""

// HasNoServices reports whether the token may enter no service.
func (t *Token) HasNoServices() bool { return len(t.Services) == 1 && t.Services[0] == NoService }
