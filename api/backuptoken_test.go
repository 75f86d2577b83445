package api_test

import (
	"slices"
	"testing"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/policy"
)

func TestBackupTokenIsAReaderThatMayBackUp(t *testing.T) {
	s := newTokenServer(t)
	_, asReader := s.create(`{"role":"reader","backup":false,"namespaces":["*"]}`)
	_, asJob := s.create(`{"role":"reader","backup":true}`)
	reader := into[wire.Access](s.do("GET", wire.PathAccess, "", asReader).is(200))
	job := into[wire.Access](s.do("GET", wire.PathAccess, "", asJob).is(200))
	if want := slices.Sorted(slices.Values(append(reader.Permissions, api.PermissionBackup))); !slices.Equal(job.Permissions, want) {
		t.Errorf("the token has the permissions %v, want %v", job.Permissions, want)
	}
	listed := into[wire.Tokens](s.do("GET", wire.PathTokens, "", s.first).is(200)).Tokens
	if len(listed) != 3 || job.Token.Role != wire.RoleReader || !job.Token.Backup || reader.Token.Backup {
		t.Errorf("the tokens are shown as %+v and %+v, and listed as %+v", job.Token, reader.Token, listed)
	}
	s.do("GET", wire.PathSnapshot, "", asReader).refuses(wire.CodeForbidden)
	s.do("POST", wire.PathRestore, "", asJob).refuses(wire.CodeForbidden)
}

func TestBackupTokenHasNoOtherRoleAndNoBindings(t *testing.T) {
	s := newTokenServer(t)
	for _, body := range []string{
		`{"role":"operator","backup":true}`, `{"role":"reader","backup":true,"namespaces":["shop"]}`,
		`{"role":"reader","backup":true,"ids":["*"]}`, `{"role":"` + policy.BackupRole + `"}`,
	} {
		s.do("POST", wire.PathTokens, body, s.first).refuses(wire.CodeInvalidRequest)
	}
}
