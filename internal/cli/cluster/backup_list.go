package cluster

import (
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/internal/backup"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// The limit per cluster keeps the backups of a new cluster from hiding those of a lost one.
const (
	maxListed           = 100
	maxListedPerCluster = 30
)

// refuseDirectory lists the backups in a directory, for operators who have no shell there, and
// returns an error. It never chooses one: the newest may be that of a new, empty cluster.
func refuseDirectory(w io.Writer, dir string) error {
	files, others, err := backup.List(dir)
	if err != nil {
		return err
	}
	if len(files) > 0 {
		if err := printBackupList(w, files); err != nil {
			return err
		}
	}
	if others > 0 {
		fmt.Fprintf(w, "Not shown: %s (unreadable, incomplete or in another format).\n", render.Count(uint64(others), "other file"))
	}
	if len(files) == 0 {
		return fmt.Errorf("%s is a directory without readable backups: name a file", dir)
	}
	return fmt.Errorf("%s is a directory: name one of its files. The newest may be the backup of a new, empty cluster", dir)
}

func printBackupList(w io.Writer, files []backup.File) error {
	t := render.NewTable(w, "MADE", "CLUSTER", "BY", "LEASES", "MESSAGES", "SIZE", "FILE")
	listed, perCluster := 0, map[string]int{}
	for _, f := range files {
		if listed == maxListed || perCluster[f.ClusterID] == maxListedPerCluster {
			continue
		}
		listed++
		perCluster[f.ClusterID]++
		t.AddRow(f.Made.Format(time.RFC3339), f.ClusterID, f.Node,
			strconv.FormatUint(f.Leases, 10), strconv.FormatUint(f.Messages, 10), render.Size(f.Bytes), f.Name)
	}
	err := t.Print()
	if listed < len(files) {
		fmt.Fprintf(w, "Not shown: %s.\n", render.Count(uint64(len(files)-listed), "older backup"))
	}
	return err
}
