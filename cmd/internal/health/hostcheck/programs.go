package hostcheck

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/host/trusted"
)

// ignoredMax is the number of ignored files that a listing names.
const ignoredMax = 32

// backupName matches the copies that trusted.IsLeftover misses. It does not apply to hooks, because no listing would
// reveal that a hook such as state.save is skipped.
var backupName = regexp.MustCompile(`(?i)^#|\.ucf-|\.(bak|orig|old|save|rej|swp|tmp|disabled)[-_.0-9]*$`)

// listing is the content of Options.Programs.
type listing struct {
	// Programs lists the checks. It includes programs that cannot run, because their checks must fail.
	Programs []string          `json:"Programs,omitempty"`
	Skipped  string            `json:"Skipped,omitempty"` // Skipped explains why Programs is incomplete.
	Ignored  map[string]string `json:"Ignored,omitempty"` // Ignored maps each file that is not a check to the reason.
}

// listPrograms lists the program at path, or the programs in that directory.
func listPrograms(path string) (l listing) {
	if _, err := os.Lstat(path); path == config.DefaultCheckPrograms && errors.Is(err, fs.ErrNotExist) {
		return l
	}
	if info, err := os.Stat(path); err == nil && !info.IsDir() {
		return listing{Programs: []string{path}}
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return listing{Skipped: printable("cannot list the programs: " + err.Error())}
	}
	l.Ignored = map[string]string{}
	for _, e := range entries {
		at := filepath.Join(path, e.Name())
		if why := whyIgnored(at); why == "" {
			l.Programs = append(l.Programs, at)
		} else if len(l.Ignored) < ignoredMax {
			l.Ignored[at] = why
		}
	}
	if len(l.Programs) > ProgramsMax {
		l.Skipped = printable(fmt.Sprintf("cannot run more than %d programs, so %s does not run; combine them in a script",
			ProgramsMax, filepath.Base(l.Programs[ProgramsMax])))
		l.Programs = l.Programs[:ProgramsMax]
	}
	return l
}

// whyIgnored returns why a file in the directory of programs is not a check, or "" if it is one.
func whyIgnored(path string) string {
	if name := filepath.Base(path); trusted.IsLeftover(name) || backupName.MatchString(name) {
		return "its name marks it as hidden, disabled or a backup"
	}
	switch info, err := os.Stat(path); {
	case err != nil:
	case !info.Mode().IsRegular():
		return "it is not a regular file"
	case info.Mode()&0o111 == 0 && isPlainData(path):
		return "it is not executable and contains no program"
	}
	return ""
}

// isPlainData reports whether a file certainly is neither a script nor a binary.
func isPlainData(path string) bool {
	file, err := os.Open(path)
	if err != nil {
		return false
	}
	defer file.Close()
	start := make([]byte, 64)
	n, err := file.Read(start)
	if err != nil && !errors.Is(err, io.EOF) {
		return false
	}
	start = bytes.TrimLeft(start[:n], "\ufeff \t\r\n\x00")
	return !bytes.HasPrefix(start, []byte("#!")) && !bytes.HasPrefix(start, []byte("\x7fELF"))
}

// checkRunnable returns an error if a site's program must not or cannot run.
func checkRunnable(path string) error {
	if err := trusted.Path(path); err != nil {
		return fmt.Errorf("cannot run: %w", err)
	}
	if info, err := os.Stat(path); err == nil && info.Mode()&0o111 == 0 {
		return fmt.Errorf("cannot run: it is not executable; add .disabled to its name, or run: chmod +x %s", path)
	}
	return nil
}

// isRemoved reports whether an operator has removed a program from the directory list, which still exists.
func isRemoved(path, list string) bool {
	_, err := os.Lstat(path)
	_, listErr := os.Stat(list)
	return errors.Is(err, fs.ErrNotExist) && listErr == nil
}
