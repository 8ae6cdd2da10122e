package virtual

import (
	"encoding/binary"
	"slices"
	"strings"
)

// Spec.SSHKeys travels in the encoded Table.Away, as the records do (see records_codec.go). Each entry is
// sshKeysPrefix, a hash of the cluster's name and secret key, and the SSH keys.
//
// A table of release 0.7 can hold a deleted cluster's entry. The hash keeps a later cluster with the same name from
// getting those keys. The entry stays in Table.Away until this release applies a command.

// sshKeysPrefix sorts after recordsPrefix, and before any host name.
const sshKeysPrefix = "\x01"

// sshKeysLabel returns the start of the cluster's entry.
func (c *Cluster) sshKeysLabel() string {
	return string(binary.BigEndian.AppendUint64([]byte(sshKeysPrefix), hashOfKey("list of SSH keys of "+c.Name, c.Key)))
}

// awayWithSSHKeys returns a copy of t.Away with an entry for each cluster that has SSH keys.
func (t *Table) awayWithSSHKeys() []string {
	away := slices.Clone(t.Away)
	for i := range t.Clusters {
		if c := &t.Clusters[i]; c.SSHKeys != "" {
			away = append(away, c.sshKeysLabel()+c.SSHKeys)
		}
	}
	slices.Sort(away)
	return away
}

// takeSSHKeys moves the SSH keys of the table's clusters from t.Away to their specs.
func (t *Table) takeSSHKeys() {
	for i := range t.Clusters {
		label := t.Clusters[i].sshKeysLabel()
		if at := slices.IndexFunc(t.Away, func(entry string) bool { return strings.HasPrefix(entry, label) }); at >= 0 {
			t.Clusters[i].SSHKeys = strings.TrimPrefix(t.Away[at], label)
			t.Away = slices.Delete(t.Away, at, at+1)
		}
	}
}

// withoutSSHKeys returns a copy of Table.Away without the entries of deleted clusters.
func withoutSSHKeys(away []string) []string {
	return slices.DeleteFunc(slices.Clone(away), func(entry string) bool { return strings.HasPrefix(entry, sshKeysPrefix) })
}
