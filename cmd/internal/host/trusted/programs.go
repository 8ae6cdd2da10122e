package trusted

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// Programs returns the program at path, or the programs in that directory sorted by name. It skips programs that
// users other than the daemon's could modify or replace, and reports them in the error.
func Programs(path string, mayBeMissing bool) (programs []string, err error) {
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist) && mayBeMissing:
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("find programs: %w", err)
	case !info.IsDir():
		if err := Path(path); err != nil {
			return nil, err
		}
		return []string{path}, nil
	}
	if err := Path(path); err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, fmt.Errorf("find programs: %w", err)
	}
	var refused []error
	for _, e := range entries {
		at := filepath.Join(path, e.Name())
		info, err := os.Stat(at)
		// The systemd service cannot see /home and has a private /tmp.
		if err != nil && e.Type() == fs.ModeSymlink && !IsLeftover(e.Name()) {
			refused = append(refused, fmt.Errorf("follow the symbolic link: %w; point it at a file that the daemon can access", err))
		}
		if IsLeftover(e.Name()) || err != nil || !info.Mode().IsRegular() || info.Mode()&0o111 == 0 {
			continue
		}
		if err := Path(at); err != nil {
			refused = append(refused, err)
			continue
		}
		programs = append(programs, at)
	}
	return programs, errors.Join(refused...)
}

// IsLeftover reports whether name looks like a hidden file, or a backup made by an editor or a package manager.
func IsLeftover(name string) bool {
	return strings.HasPrefix(name, ".") || strings.HasSuffix(name, "~") || strings.Contains(name, ".dpkg-") || strings.Contains(name, ".rpm")
}
