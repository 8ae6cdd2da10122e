package handoff

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"rollcall/cmd/internal/job/private"
)

// A guard needs the job's secret, and no program of the user may get it, because programs print their environment or
// pass it on in a command line. The secret reaches the guards in one of three ways:
//
//   - In a Slurm job, the wrapper starts the guards, and only their step has it.
//   - Below an mpirun that the wrapper adjusts, the inner wrappers have it, and remove it before they become ranks.
//   - Any other command gets it sealed with the key in a file that only the user can read.

// jobKeySize is the size of such a key in bytes.
const jobKeySize = 32

// sealedSecret is the job's secret in a form that may become public.
type sealedSecret struct {
	KeyFile string `json:"key_file"`
	Box     []byte `json:"box,omitempty"`
	Failure string `json:"failure,omitempty"` // Failure says why the launcher has no key, in which case Box is empty.
}

// Seal returns a handoff whose secret is sealed with the key in keyFile. If that path is empty, it uses the key in the
// user's home directory, and creates that key if necessary.
func (h *Handoff) Seal(keyFile, home string) *Handoff {
	sealed := *h
	sealed.ID, sealed.Sealed = h.PublicID(), &sealedSecret{KeyFile: keyFile}
	// Most commands have no inner wrapper, so only an inner wrapper reports a failure.
	if err := sealed.Sealed.seal(h.Secret, home); err != nil {
		sealed.Sealed.Failure = fmt.Sprintf("%.200s", err)
	}
	return sealed.WithoutSecret()
}

func (s *sealedSecret) seal(secret, home string) error {
	if s.KeyFile == "" {
		if !filepath.IsAbs(home) {
			return errors.New("HOME is not an absolute path")
		}
		s.KeyFile = filepath.Join(home, ".rollcall", "job-key")
		if err := createJobKey(s.KeyFile); err != nil {
			return err
		}
	}
	key, err := readJobKey(s.KeyFile)
	if err != nil {
		return err
	}
	s.Box = key.Seal(nil, nil, []byte(secret), nil)
	return nil
}

// open returns the secret.
func (s *sealedSecret) open() (string, error) {
	if s.Failure != "" {
		return "", fmt.Errorf("the outer wrapper has no key for the job's secret: %s; give it a writable home directory", s.Failure)
	}
	key, err := readJobKey(s.KeyFile)
	var secret []byte
	if err == nil {
		secret, err = key.Open(nil, nil, s.Box, nil)
	}
	if err != nil {
		return "", fmt.Errorf("open the job's secret: %w; %s must be the same file as on the outer wrapper's node", err, s.KeyFile)
	}
	return string(secret), nil
}

// createJobKey creates the user's key unless it exists. Several jobs may do so simultaneously, so the file appears
// complete, and is never replaced.
func createJobKey(path string) error {
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.Mkdir(filepath.Dir(path), 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(path), ".job-key-")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	key := make([]byte, jobKeySize)
	rand.Read(key)
	_, err = f.Write(key)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Link(f.Name(), path); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// readJobKey refuses a file that another user could have written or read.
func readJobKey(path string) (cipher.AEAD, error) {
	f, err := private.OpenOwn(path, syscall.O_NONBLOCK)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() || info.Mode().Perm()&0o077 != 0 {
		return nil, fmt.Errorf("%s is not a file with the mode 0600", path)
	}
	key, err := io.ReadAll(io.LimitReader(f, jobKeySize+1))
	if err != nil {
		return nil, err
	}
	if len(key) != jobKeySize {
		return nil, fmt.Errorf("%s is damaged, and must be removed", path)
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}
