//go:build linux

package lab

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// cgroups is where control groups are mounted: version 2 in this directory, or the CPU
// controller of version 1 in its subdirectory cpu.
const cgroups = "/sys/fs/cgroup"

// period is the length of a quota's period in microseconds, the default of both versions.
const period = 100_000

// cpuGroup is the control group of a host's processes. It limits them only between
// LimitProcessor and its undoing.
type cpuGroup struct {
	dir       string // "" if the group could not be made
	missing   error  // why dir is ""; wraps ErrMissing
	quotaFile string // takes the CPU time per period, in microseconds
	unlimited string // the quota that lifts the limit
}

// newCPUGroup makes a control group for a host, below one for the whole lab. That one
// must have the name of the lab's directory, so that removeLeftovers finds it.
func newCPUGroup(mount, lab, host string) (*cpuGroup, error) {
	if _, err := os.Stat(filepath.Join(mount, "cpu", "cpu.cfs_quota_us")); err == nil {
		c := &cpuGroup{dir: filepath.Join(mount, "cpu", lab, host), quotaFile: "cpu.cfs_quota_us", unlimited: "-1"}
		return c, os.MkdirAll(c.dir, 0o755)
	}
	c := &cpuGroup{dir: filepath.Join(mount, lab, host), quotaFile: "cpu.max", unlimited: "max"}
	if err := c.createV2(mount); err != nil { // the other faults work without a group
		return &cpuGroup{missing: fmt.Errorf("control groups for processors: %w: %w", ErrMissing, err)}, nil
	}
	return c, nil
}

// createV2 makes the group in version 2, where it has cpu.max only if its ancestors enable
// the controller, from the top down. The controller stays enabled in the root, because
// other groups may depend on it.
func (c *cpuGroup) createV2(root string) error {
	controllers, err := os.ReadFile(filepath.Join(root, "cgroup.controllers"))
	if err != nil {
		return err
	}
	if !slices.Contains(strings.Fields(string(controllers)), "cpu") {
		return errors.New("no CPU controller")
	}
	// Only groups below the root have a type. In a container the mount shows such a group,
	// which could not have both its own processes and ordinary children with a controller.
	if _, err := os.Stat(filepath.Join(root, "cgroup.type")); err == nil {
		return fmt.Errorf("%s is not the root group", root)
	}
	if err := writeControl(root, "cgroup.subtree_control", "+cpu"); err != nil {
		return err
	}
	if err := os.MkdirAll(c.dir, 0o755); err != nil {
		return err
	}
	return writeControl(filepath.Dir(c.dir), "cgroup.subtree_control", "+cpu")
}

func (c *cpuGroup) addProcess(pid int) error {
	if c.dir == "" {
		return nil
	}
	return writeControl(c.dir, "cgroup.procs", strconv.Itoa(pid))
}

// limit gives the group a share of one CPU.
func (c *cpuGroup) limit(share float64) (Undo, error) {
	if c.dir == "" {
		return nil, c.missing
	}
	if err := writeControl(c.dir, c.quotaFile, strconv.Itoa(int(share*period))); err != nil {
		return nil, err
	}
	return func() error { return writeControl(c.dir, c.quotaFile, c.unlimited) }, nil
}

func writeControl(dir, file, value string) error {
	if err := os.WriteFile(filepath.Join(dir, file), []byte(value), 0o600); err != nil {
		return fmt.Errorf("control group: %w", err)
	}
	return nil
}
