package vc

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"rollcall/cmd/internal/host/textfile"
	"rollcall/view/publish"
)

// sshKeyFileMax limits the size in bytes of a file of SSH keys, including its comments.
const sshKeyFileMax = 64 << 10

// mergeSSHKeys returns the value of VirtualSpec.SSHKeys for any number of files.
func mergeSSHKeys(paths []string) (string, error) {
	var all []byte
	for _, path := range paths {
		keys, err := readSSHKeys("", path)
		if err != nil {
			return "", err
		}
		all = append(all, keys+"\n"...)
	}
	if len(bytes.TrimSpace(all)) == 0 {
		return "", nil
	}
	return parseSSHKeys(all)
}

// readSSHKeys returns the value of VirtualSpec.SSHKeys for a file, or "" if path is empty. A relative path refers to
// dir.
func readSSHKeys(dir, path string) (string, error) {
	if path == "" {
		return "", nil
	}
	if below, isInHome := strings.CutPrefix(path, "~/"); isInHome { // No shell expands this in a file, or after --ssh-key=.
		home, err := os.UserHomeDir()
		if err != nil {
			return "", fmt.Errorf("find %s: %w", path, err)
		}
		path = filepath.Join(home, below)
	} else if !filepath.IsAbs(path) {
		path = filepath.Join(dir, path)
	}
	f, err := os.Open(path)
	if err != nil { // The message omits the path, because a user may have passed the text of a private key instead.
		return "", fmt.Errorf("cannot open the file: %w; name a file of public keys, such as ~/.ssh/id_ed25519.pub", errors.Unwrap(err))
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, sshKeyFileMax+1))
	if err != nil {
		return "", err
	}
	keys, err := parseSSHKeys(text)
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return keys, nil
}

// parseSSHKeys returns the distinct public keys in the text of a .pub or authorized_keys file, one on each line. Its
// errors never quote the text, which may be secret.
func parseSSHKeys(file []byte) (string, error) {
	text := string(textfile.Decode(file))
	switch {
	case len(file) > sshKeyFileMax:
		return "", fmt.Errorf("longer than %d bytes", sshKeyFileMax)
	case strings.Contains(text, "PRIVATE KEY-"), strings.Contains(text, "PuTTY-User-Key-File"):
		return "", errors.New("this is a private key, which must stay secret: use its .pub file")
	case strings.Contains(text, "BEGIN SSH2 PUBLIC KEY"):
		return "", errors.New("this key is not in the format of OpenSSH: convert it with ssh-keygen -i -f FILE")
	}
	var keys []string
	for i, line := range strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text), "\n") {
		line = strings.TrimSpace(strings.Map(printableASCII, line))
		if line == "" || line[0] == '#' || slices.Contains(keys, line) {
			continue
		}
		if sshKeyIn(line) == nil {
			return "", fmt.Errorf("line %d is not a whole public key, such as ssh-ed25519 AAAA... on one line", i+1)
		}
		keys = append(keys, line)
	}
	joined := strings.Join(keys, "\n")
	switch {
	case joined == "":
		return "", errors.New("the file contains no public key")
	case len(joined) > publish.VirtualSSHKeysMax:
		return "", fmt.Errorf("the keys have %d bytes, but at most %d are allowed: put further keys into user data",
			len(joined), publish.VirtualSSHKeysMax)
	}
	return joined, nil
}

// printableASCII is a mapping for strings.Map. It drops byte order marks, which concatenated files have on any line,
// and replaces the characters in a key's comment that cloud-init might reject.
func printableASCII(r rune) rune {
	switch {
	case r == '\ufeff':
		return -1
	case r == '\t', r == '\u00a0':
		return ' '
	case r < ' ' || r > '~':
		return '?'
	}
	return r
}

// sshKeyIn returns the decoded key in a line of an authorized_keys file, or nil if there is none.
func sshKeyIn(line string) []byte {
	words := strings.Fields(line) // Options may precede the key's type.
	for i := 1; i < len(words); i++ {
		key, err := base64.StdEncoding.DecodeString(words[i])
		if parts := splitSSHKey(key); err == nil && len(parts) > 1 && parts[0] == words[i-1] {
			return key
		}
	}
	return nil
}

// splitSSHKey returns the strings of which a public key consists (RFC 4253, section 6.6), or nil if it is truncated.
func splitSSHKey(key []byte) (parts []string) {
	for len(key) > 0 {
		if len(key) < 4 || uint64(binary.BigEndian.Uint32(key)) > uint64(len(key)-4) {
			return nil
		}
		end := 4 + binary.BigEndian.Uint32(key)
		parts, key = append(parts, string(key[4:end])), key[end:]
	}
	return parts
}

// sshKeysText describes the value of VirtualSpec.SSHKeys by the fingerprints that ssh-keygen -l prints.
func sshKeysText(keys string) string {
	if keys == "" {
		return "none"
	}
	var fingerprints []string
	for line := range strings.Lines(keys) {
		sum := sha256.Sum256(sshKeyIn(line))
		fingerprints = append(fingerprints, "SHA256:"+base64.RawStdEncoding.EncodeToString(sum[:]))
	}
	return strings.Join(fingerprints, ",")
}
