package server

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// portOwner returns the process that holds a local port, such as
// "process 4711 (nginx)", or "" if it cannot be found out.
func portOwner(network, port string) string {
	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		return ""
	}
	protocol := "tcp"
	if strings.HasPrefix(network, "udp") {
		protocol = "udp"
	}
	for _, table := range []string{protocol, protocol + "6"} {
		if inode := socketInode("/proc/net/"+table, uint16(number)); inode != "" {
			return inodeOwner(inode)
		}
	}
	return ""
}

// socketInode returns the inode of the socket that listens on a port (for UDP: is
// bound to it), or "". The table is a file such as /proc/net/tcp; its columns 1, 3
// and 9 are the local address, the state and the inode.
func socketInode(table string, port uint16) string {
	text, err := os.ReadFile(table)
	if err != nil {
		return ""
	}
	suffix := fmt.Sprintf(":%04X", port)
	for line := range strings.Lines(string(text)) {
		columns := strings.Fields(line)
		if len(columns) < 10 || !strings.HasSuffix(columns[1], suffix) {
			continue
		}
		if listening, unconnected := "0A", "07"; columns[3] == listening || columns[3] == unconnected {
			return columns[9]
		}
	}
	return ""
}

// inodeOwner returns the process that has a socket open, or "".
func inodeOwner(inode string) string {
	descriptors, _ := filepath.Glob("/proc/[0-9]*/fd/*") // the pattern is well-formed
	for _, d := range descriptors {
		if target, err := os.Readlink(d); err != nil || target != "socket:["+inode+"]" {
			continue
		}
		pid := strings.Split(d, "/")[2]
		name, err := os.ReadFile("/proc/" + pid + "/comm")
		if err != nil {
			return "process " + pid
		}
		return fmt.Sprintf("process %s (%s)", pid, strings.TrimSpace(string(name)))
	}
	return ""
}
