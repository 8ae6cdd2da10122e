package setup

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"rollcall/cmd/internal/cli/setup/inventory"
	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/host/disk"
)

// The names of Slurm's files. Slurm ignores topology.conf if topology.yaml exists.
const (
	slurmConfName    = "slurm.conf"
	topologyYAMLName = "topology.yaml"
	topologyConfName = "topology.conf"
)

// nodeSource is what a hostlist or Slurm's files say about the nodes.
type nodeSource struct {
	racks []inventory.Rack     // racks is empty if Slurm has no topology.
	slurm *inventory.SlurmConf // slurm is nil if no slurm.conf was read.
}

// racksOf returns the racks of a source under the names that the configuration must use. old holds any existing groups.
func (a *app) racksOf(source nodeSource, old []config.Group) ([]inventory.Rack, error) {
	if source.slurm == nil {
		return source.racks, nil
	}
	racks, notes := source.slurm.Hosts(source.racks, old)
	for _, note := range notes {
		a.Note("%s", note)
	}
	if len(racks) == 0 {
		return nil, errors.New("slurm.conf defines no node that is in use; list the nodes as a hostlist instead")
	}
	return racks, nil
}

// readHostlistSource reads the nodes from a hostlist.
func readHostlistSource(list, topology string) (nodeSource, error) {
	if topology != "" {
		return nodeSource{}, errors.New("--topology does not apply to a hostlist; remove --topology")
	}
	racks, err := inventory.ReadHostlist(list)
	return nodeSource{racks: racks}, err
}

// readSlurmSource reads the nodes from Slurm's directory, a slurm.conf, a topology file, or a topology in stdin if path
// is "-". topology selects one of several topologies.
func (a *app) readSlurmSource(stdin io.Reader, path, topology string) (nodeSource, error) {
	if path == "-" {
		text, err := io.ReadAll(io.LimitReader(stdin, inventory.TopologyMax+1))
		if err != nil {
			return nodeSource{}, fmt.Errorf("read topology: %w", err)
		}
		racks, err := inventory.ReadSlurm(string(text), topology)
		return nodeSource{racks: racks}, err
	}
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		dir := path
		if path = firstExisting(dir, slurmConfName, topologyYAMLName, topologyConfName); path == "" {
			return nodeSource{}, fmt.Errorf("read Slurm's files: %s contains no %s, %s or %s; give the directory of %[2]s",
				dir, slurmConfName, topologyYAMLName, topologyConfName)
		}
	}
	text, err := readSlurmFile(path)
	if err != nil {
		return nodeSource{}, fmt.Errorf("read topology: %w", err)
	}
	if inventory.IsSlurmConf(path, text) {
		return a.readSlurmConf(path, text, topology)
	}
	dir := filepath.Dir(path)
	if used := firstExisting(dir, topologyYAMLName); used != "" && filepath.Base(path) == topologyConfName {
		a.Note("reading %s as requested, but Slurm ignores it and reads %s", path, used)
	}
	if conf := firstExisting(dir, slurmConfName); conf != "" {
		a.Note("reading only %s; give its directory to also use the nodes and host names in %s", path, conf)
	}
	racks, err := inventory.ReadSlurm(text, topology)
	return nodeSource{racks: racks}, err
}

// readSlurmConf parses a slurm.conf, and reads the topology next to it if there is one.
func (a *app) readSlurmConf(path, text, topology string) (nodeSource, error) {
	conf, err := inventory.ReadSlurmConf(path, text, readSlurmFile)
	if err != nil {
		return nodeSource{}, err
	}
	var racks []inventory.Rack
	if file := firstExisting(filepath.Dir(path), topologyYAMLName, topologyConfName); file != "" {
		if text, err = readSlurmFile(file); err != nil {
			return nodeSource{}, fmt.Errorf("read topology: %w", err)
		}
		if racks, err = inventory.ReadSlurm(text, topology); err != nil && !errors.As(err, new(inventory.NoSwitchesError)) {
			return nodeSource{}, err
		}
	} else if topology != "" {
		return nodeSource{}, fmt.Errorf("there is no %s next to %s; remove --topology", topologyYAMLName, path)
	}
	if len(racks) == 0 {
		a.Note("found no switches in a topology next to %s, so the nodes are grouped by name", path)
	}
	return nodeSource{racks, conf}, nil
}

func readSlurmFile(path string) (string, error) {
	text, err := disk.ReadAtMost(path, inventory.TopologyMax)
	return string(text), err
}

// firstExisting returns the path of the first named file that dir contains, or "" if it contains none. A file that
// cannot be examined counts as present, so that reading it reports the cause.
func firstExisting(dir string, files ...string) string {
	for _, name := range files {
		path := filepath.Join(dir, name)
		if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
			return path
		}
	}
	return ""
}
