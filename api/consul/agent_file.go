package consul

import (
	"slices"

	"github.com/rollcall/rollcall/api/consul/internal/definition"
	"github.com/rollcall/rollcall/internal/catalog"
)

// FileService is a service of an agent's file.
type FileService struct {
	ID       string
	CheckIDs []string
	reg      *definition.Registration
}

// ParseFileService parses a service that is written like the body of /v1/agent/service/register.
func ParseFileService(body []byte) (*FileService, error) {
	reg, err := definition.ParseFileService(body)
	if err != nil {
		return nil, err
	}
	f := &FileService{ID: reg.Service.ID, reg: reg}
	for i, c := range reg.Checks {
		reg.Checks[i].FromFile, f.CheckIDs = true, append(f.CheckIDs, c.ID)
	}
	return f, nil
}

// ParseFileCheck parses a check that is written like the body of /v1/agent/check/register.
func ParseFileCheck(body []byte) (c catalog.Check, serviceID string, err error) {
	return definition.ParseFileCheck(body)
}

// Service returns the service, which nobody may change.
func (f *FileService) Service() *catalog.Service { return f.reg.Service }

// Checks returns the checks of the service, which nobody may change.
func (f *FileService) Checks() []catalog.Check { return f.reg.Checks }

// PathOfCheck returns the keys and indexes that lead to one of the checks that ParseFileService has found.
func (f *FileService) PathOfCheck(index int) []string { return f.reg.CheckPaths[index] }

// SaysWatched returns the value of the key watched, and whether the service has it.
func (f *FileService) SaysWatched() (watched, given bool) {
	if f.reg.Watched == nil {
		return false, false
	}
	return *f.reg.Watched, true
}

// SetWatched says whether the service is watched. Call it before Service and ApplyTo.
func (f *FileService) SetWatched(watched bool) { f.reg.Service.Watched = watched }

// AddCheck adds a check that ParseFileCheck has returned.
func (f *FileService) AddCheck(c catalog.Check) {
	f.reg.Checks, f.CheckIDs = append(f.reg.Checks, c), append(f.CheckIDs, c.ID)
}

// ApplyTo makes a record agree with the file. Checks that programs have added to the service stay.
// TTLs keep running, since reading a file says nothing about the service's health.
func (f *FileService) ApplyTo(e *catalog.Edit, node string) {
	takesOver := e.Record == nil || !e.Record.FromFile
	putRegistration(e, f.reg, node, takesOver)
	e.Record.Checks = slices.DeleteFunc(e.Record.Checks, func(c catalog.Check) bool { return c.FromFile && !slices.Contains(f.CheckIDs, c.ID) })
	e.Record.FromFile, e.Restart = true, nil
}
