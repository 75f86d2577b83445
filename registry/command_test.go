package registry

import (
	"go/ast"
	"go/parser"
	"go/token"
	"math"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/policy"
	"github.com/rollcall/rollcall/registry/record"
)

// decodableKinds returns an empty command for each kind that reader.command knows.
func decodableKinds() map[commandKind]Command {
	commands := make(map[commandKind]Command)
	for kind := range math.MaxUint8 + 1 {
		data := []byte{byte(kind)}
		if k := commandKind(kind); k == kindSendAs || k == kindDeliverAs {
			data = record.AppendString(data, "sender") // only the sender tells these from the older kinds
		}
		r := newReader(data)
		if c := r.command(); c != nil {
			commands[commandKind(kind)] = c
		}
	}
	return commands
}

// commandTypes returns the file of each type in the source that has the method apply of Command.
func commandTypes(t *testing.T) map[string]string {
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	types := make(map[string]string)
	for _, name := range files {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, decl := range file.Decls {
			f, ok := decl.(*ast.FuncDecl)
			if !ok || f.Recv == nil || f.Name.Name != "apply" || f.Type.Params.NumFields() != 1 || strings.HasSuffix(name, "_test.go") {
				continue
			}
			receiver := f.Recv.List[0].Type
			if pointer, ok := receiver.(*ast.StarExpr); ok {
				receiver = pointer.X
			}
			types[receiver.(*ast.Ident).Name] = name
		}
	}
	return types
}

func TestEveryCommandHasADecoder(t *testing.T) {
	missing, kinds := commandTypes(t), decodableKinds()
	if missing["Grant"] == "" {
		t.Fatal("commandTypes does not find the commands in the source")
	}
	for _, c := range kinds {
		delete(missing, reflect.TypeOf(c).Elem().Name())
	}
	for name, file := range missing {
		t.Errorf("%s of %s cannot be decoded: add kind%[1]s and a case in reader.command to command.go", name, file)
	}
	for kind := commandKind(1); int(kind) <= len(kinds); kind++ {
		if kinds[kind] == nil {
			t.Errorf("kind %d has no case in reader.command in command.go", kind)
		}
	}
}

// fillLargest sets every field to a value that is not zero and has a long encoding.
func fillLargest(v reflect.Value) {
	switch kind := v.Kind(); {
	case v.Type() == reflect.TypeFor[Command]():
		step := &Grant{}
		fillLargest(reflect.ValueOf(step))
		v.Set(reflect.ValueOf(step))
	case kind == reflect.Bool:
		v.SetBool(true)
	case kind == reflect.String:
		v.SetString(strings.Repeat("x", 64))
	case v.CanUint():
		v.SetUint(math.MaxUint64)
	case v.CanInt():
		v.SetInt(math.MaxInt64)
	case kind == reflect.Pointer:
		if v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
		}
		fillLargest(v.Elem())
	case kind == reflect.Struct:
		for _, field := range v.Fields() {
			if field.CanSet() { // Apply sets the others
				fillLargest(field)
			}
		}
	default:
		if kind == reflect.Slice {
			v.Set(reflect.MakeSlice(v.Type(), 2*BeatSize, 2*BeatSize))
		}
		for i := range v.Len() {
			fillLargest(v.Index(i))
		}
	}
}

func TestEveryFieldIsEncodedAndCounted(t *testing.T) {
	for _, c := range decodableKinds() {
		fillLargest(reflect.ValueOf(c))
		switch c := c.(type) {
		case *SetRules:
			c.Level = core.LatestRules // a higher one is refused
		case *LeaveIdle:
			c.Leave.Failed, c.Leave.Reason = false, "" // a closed session is no failure
		case *Send:
			c.Body.Wall, c.Body.Owner, c.Body.Service = 0, "", "" // Apply sets them
		case *Deliver:
			c.Body.Wall, c.Body.Owner, c.Body.Service = 0, "", ""
		}
		data := AppendCommands(nil, []Command{c})
		if got, err := DecodeCommands(data); err != nil || !reflect.DeepEqual(got, []Command{c}) {
			t.Errorf("%T changes on its way through its methods encode and decode (error: %v)", c, err)
		}
		if len(data) > CommandSize(c) {
			t.Errorf("%T takes %d bytes, but its method size returns %d", c, len(data), CommandSize(c))
		}
	}
}

// A released node fails on a kind that it does not know, so a new kind needs a new level.
func TestNewCommandsNeedANewRulesLevel(t *testing.T) {
	const lastReleasedKind, lastReleasedRules = 44, 6 // of 868c2b80
	for kind, c := range decodableKinds() {
		if kind == kindCreateServiceToken { // no valid encoding of this kind lacks services
			c = &CreateToken{Token: policy.Token{Services: []string{"pay"}}}
		}
		if kind == kindCreateDeviceToken { // likewise for recipients
			c = &CreateToken{Token: policy.Token{SendTo: []string{"backend"}}}
		}
		if kind == kindNackWith { // and for flags
			c = &Nack{GiveUp: true}
		}
		if c.rules() > core.LatestRules || kind > lastReleasedKind && c.rules() <= lastReleasedRules {
			t.Errorf("%T has rules level %d: raise LatestRules in rules.go, and return that level from its method rules", c, c.rules())
		}
		if c.rules() == 0 {
			continue
		}
		s := NewReplica("n1")
		s.core.Rules = c.rules() - 1
		if r := s.applyCommand(c); r.Code != core.RulesTooOld {
			t.Errorf("%T below its rules level: code %d", c, r.Code)
		}
	}
}

func TestCommandEffects(t *testing.T) {
	for _, tt := range []struct {
		commands       []Command
		changes, grows bool
	}{
		{[]Command{&Renew{}, &RenewNamed{}, &Check{}}, false, false},
		{[]Command{&Leave{}, &Expire{}, &Ack{}, &RevokeToken{}, &Txn{Then: []Command{&Patch{}}}}, true, false},
		{[]Command{&Grant{}, &Send{}, &Requeue{}, &Txn{Then: []Command{&Patch{}, &Grant{}}}}, true, true},
	} {
		for _, c := range tt.commands {
			if ChangesRecords(c) != tt.changes || GrowsState(c) != tt.grows {
				t.Errorf("%T: ChangesRecords = %t, GrowsState = %t", c, ChangesRecords(c), GrowsState(c))
			}
		}
	}
}

func TestNilCommandHasNoEffect(t *testing.T) {
	out := NewReplica("n1").Apply(Position{1, 1}, &Entry{Commands: []Command{nil}}, 0)
	if out.Results[0].Code != core.OK || len(out.Events) > 0 || GrowsState(nil) || !ChangesRecords(nil) || CommandSize(nil) != fixedSize {
		t.Errorf("%+v, size %d", out, CommandSize(nil))
	}
}

// A command that changes no records is lost in a restart unless the log is replayed for it.
func TestCommandsThatKeepRecordsAreReplayed(t *testing.T) {
	for kind, c := range decodableKinds() {
		if r := newReader(kind.append(nil)); c.effect() == keepsRecords && kind != kindCheck && !r.isReplayed() {
			t.Errorf("%T is lost in a restart: add it to reader.isReplayed in codec.go", c)
		}
	}
}

func TestATxnDecodesOnlyWithGrantsPatchesAndLeaves(t *testing.T) {
	txn := &Txn{[]Condition{{"ns", "a", 7}}, []Command{&Grant{ID: "b", Draining: true}, &Patch{ID: "c", State: new(lease.Alive)}, &Leave{}}}
	r := newReader(txn.encode(nil))
	if got := r.command(); r.err() != nil || !reflect.DeepEqual(got, txn) {
		t.Errorf("decoded %+v: %v", got, r.err())
	}
	r = newReader((&Txn{Then: []Command{txn}}).encode(nil))
	if got := r.command(); got != nil {
		t.Errorf("decoded a nested transaction: %+v", got)
	}
}
