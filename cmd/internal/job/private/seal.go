package private

import (
	"crypto/ecdh"
	"crypto/hkdf"
	"crypto/hpke"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
)

// srun does not encrypt its streams. Each keeper therefore offers a new public key, and the plan carries the cluster's
// key sealed for each keeper with HPKE (RFC 9180). A post-quantum public key would not fit into a line of srun.
var (
	sealKEM  = hpke.DHKEM(ecdh.X25519())
	sealKDF  = hpke.HKDFSHA256()
	sealAEAD = hpke.AES256GCM()
)

// jobKeyName is the file to which JobKeyFile leads.
const jobKeyName = "job-key"

// sealContext binds a sealed key to its purpose and to its cluster.
func (p *plan) sealContext() []byte { return []byte("rollcall private cluster key " + p.Cluster) }

// sealFor appends the key to SealedKeys, in a form that only the keeper with the given public key can open.
func (p *plan) sealFor(publicKey []byte) error {
	recipient, err := sealKEM.NewPublicKey(publicKey)
	if err != nil {
		return err
	}
	sealed, err := hpke.Seal(recipient, sealKDF, sealAEAD, p.sealContext(), p.key)
	p.SealedKeys = append(p.SealedKeys, sealed)
	return err
}

// unseal sets the key in a plan that the keeper of the member at the given position has received.
func (p *plan) unseal(position int, own hpke.PrivateKey) (err error) {
	if len(p.SealedKeys) != len(p.Members) {
		return fmt.Errorf("the plan has %d keys for %d nodes; use the same release of rollcall on all nodes", len(p.SealedKeys), len(p.Members))
	}
	if p.key, err = hpke.Open(own, sealKDF, sealAEAD, p.sealContext(), p.SealedKeys[position]); err != nil {
		return fmt.Errorf("open the cluster's key: %w; the input of the keeper was changed on its way", err)
	}
	return nil
}

// JobKeyFile returns the path of a file that only the user can read, and that holds the same 32 random bytes on all
// members. They reveal nothing about the cluster's key.
func (d *Directory) JobKeyFile() string { return filepath.Join(d.Path, jobKeyName) }

func (p *plan) writeJobKey() error {
	key, err := hkdf.Key(sha256.New, p.key, nil, "rollcall job key", sha256.Size)
	if err != nil {
		return err
	}
	return os.WriteFile(p.JobKeyFile(), key, 0o600)
}
