package vc

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"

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

// sshKeyIn returns the decoded key in a line of an authorized_keys file, or nil if there is none. It drops the parser's
// error, which can quote the line.
func sshKeyIn(line string) []byte {
	if key, _, _, _, err := ssh.ParseAuthorizedKey([]byte(line)); err == nil {
		return key.Marshal()
	}
	return dsaKeyIn(line)
}

// dsaKeyIn is sshKeyIn for DSA keys, which package ssh does not know. The VM's SSH server decides whether to use them.
func dsaKeyIn(line string) []byte {
	const keyType = "ssh-dss"
	_, rest, _ := strings.Cut(line, keyType+" ")
	encoded, _, _ := strings.Cut(strings.TrimSpace(rest), " ")
	key, err := base64.StdEncoding.DecodeString(encoded)
	var parts struct {
		Type       string
		P, Q, G, Y []byte
	}
	if err != nil || ssh.Unmarshal(key, &parts) != nil || parts.Type != keyType {
		return nil
	}
	return key
}

// sshKeysText describes the value of VirtualSpec.SSHKeys by the fingerprints that ssh-keygen -l prints.
func sshKeysText(keys string) string {
	if keys == "" {
		return "none"
	}
	var fingerprints []string
	for line := range strings.Lines(keys) {
		fingerprint := "unknown" // The API stores keys without parsing them.
		if key := sshKeyIn(line); key != nil {
			sum := sha256.Sum256(key)
			fingerprint = "SHA256:" + base64.RawStdEncoding.EncodeToString(sum[:])
		}
		fingerprints = append(fingerprints, fingerprint)
	}
	return strings.Join(fingerprints, ",")
}
