package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// snapshotDir returns the directory that holds the snapshot of the node's state_dir.
func (n *Node) snapshotDir() string { return filepath.Join(n.Dir, "snapshot") }

// Snapshot saves the state_dir of the named nodes, and replaces any earlier snapshot. The nodes may be running, but
// the snapshot is consistent only if they write nothing meanwhile.
func (c *Cluster) Snapshot(names ...string) error {
	return c.each(names, func(n *Node) error { return replaceFiles(n.snapshotDir(), n.StateDir(), keepOriginal) })
}

// RollBack returns the state_dir of the named nodes to its snapshot. As after the rollback of a virtual disk, a daemon
// cannot recognize that from its files. The nodes must be off.
func (c *Cluster) RollBack(names ...string) error { return c.restore(names, keepOriginal) }

// RestoreCopy is like RollBack, but it restores copies of the files, as a backup program does.
func (c *Cluster) RestoreCopy(names ...string) error { return c.restore(names, copyFile) }

func (c *Cluster) restore(names []string, transfer func(from, to string) error) error {
	return c.eachThatIsOff(names, func(n *Node) error {
		if !exists(n.snapshotDir()) {
			return errors.New("the node has no snapshot; take one first")
		}
		return replaceFiles(n.StateDir(), n.snapshotDir(), transfer)
	})
}

// Reinstall empties the state_dir of the named nodes, which must be off. They keep their configuration and the key.
func (c *Cluster) Reinstall(names ...string) error {
	return c.eachThatIsOff(names, func(n *Node) error { return emptyDir(n.StateDir()) })
}

// eachThatIsOff is like each, but fails for a node that is not powered off.
func (c *Cluster) eachThatIsOff(names []string, f func(*Node) error) error {
	return c.each(names, func(n *Node) error {
		if n.Daemon() != "off" {
			return errors.New("the node is running; kill it or shut it down first")
		}
		return f(n)
	})
}

func emptyDir(dir string) error { return errors.Join(os.RemoveAll(dir), makeDir(dir, 0o750)) }

// replaceFiles empties the directory to, and transfers the files of the directory from into it.
func replaceFiles(to, from string, transfer func(from, to string) error) error {
	files, err := os.ReadDir(from)
	if err == nil {
		err = emptyDir(to)
	}
	if err != nil {
		return fmt.Errorf("replace the files in %s: %w", to, err)
	}
	for _, f := range files {
		// A running daemon may have renamed a temporary file meanwhile.
		if err := transfer(filepath.Join(from, f.Name()), filepath.Join(to, f.Name())); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("replace the files in %s: %w", to, err)
		}
	}
	return nil
}

// keepOriginal preserves a file with its inode. A hard link does that, because the daemon replaces its files by
// renaming. The event log is copied, because the daemon appends to it.
func keepOriginal(from, to string) error {
	if strings.HasSuffix(from, ".jsonl") {
		return copyFile(from, to)
	}
	return os.Link(from, to)
}

func copyFile(from, to string) error {
	b, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return os.WriteFile(to, b, 0o600)
}
