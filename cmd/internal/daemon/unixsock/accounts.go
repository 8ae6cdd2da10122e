package unixsock

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"os/user"
	"strconv"
	"strings"
	"sync"
	"time"
)

// A static Go program reads only /etc/group and /etc/passwd. Accounts from LDAP, SSSD and other name services are
// therefore looked up with getent(1).

const (
	// getentTimeout limits one lookup, and with it the delay of a request.
	getentTimeout = 3 * time.Second
	// getentLife is how long a result is reused, including a failure. It keeps users from making the daemon start many
	// processes.
	getentLife = 10 * time.Second
	// getentOutputMax is the number of bytes that are read. The name and the ID precede the members of a group.
	getentOutputMax = 4096
)

// account is the name and the ID of a user or a group.
type account struct {
	name string
	id   uint32
}

var errNoAccount = errors.New("no such account")

// nameService caches the results of getent. The zero value is ready for use.
type nameService struct {
	mu      sync.Mutex
	lookups map[[2]string]*lookup // lookups is keyed by the database and the key.
}

// lookup is one run of getent.
type lookup struct {
	began  time.Time
	result func() (account, error) // result runs getent on its first call, and waits for it.
}

// get returns an entry of the database "group" or "passwd".
func (n *nameService) get(database, key string) (account, error) {
	n.mu.Lock()
	for k, l := range n.lookups {
		if time.Since(l.began) > getentLife {
			delete(n.lookups, k)
		}
	}
	l := n.lookups[[2]string{database, key}]
	if l == nil {
		l = &lookup{time.Now(), sync.OnceValues(func() (account, error) { return getent(database, key) })}
		if n.lookups == nil {
			n.lookups = map[[2]string]*lookup{}
		}
		n.lookups[[2]string{database, key}] = l
	}
	n.mu.Unlock()
	return l.result()
}

// getent asks the host's name services for an entry. It returns errNoAccount if they have none.
func getent(database, key string) (account, error) {
	ctx, cancel := context.WithTimeout(context.Background(), getentTimeout)
	defer cancel()
	var output headWriter
	c := exec.CommandContext(ctx, "getent", database, key)
	c.Stdout, c.WaitDelay = &output, time.Second
	const notFound = 2 // This is getent's exit status for an unknown key.
	switch err := c.Run(); {
	case ctx.Err() != nil:
		return account{}, fmt.Errorf("getent did not answer within %v", getentTimeout)
	case errors.Is(err, exec.ErrNotFound), c.ProcessState.ExitCode() == notFound:
		return account{}, errNoAccount
	case err != nil:
		return account{}, fmt.Errorf("getent: %w", err)
	}
	return parseAccount(string(output))
}

// headWriter is an io.Writer that keeps the first getentOutputMax bytes.
type headWriter []byte

func (w *headWriter) Write(b []byte) (int, error) {
	*w = append(*w, b[:min(len(b), getentOutputMax-len(*w))]...)
	return len(b), nil
}

// parseAccount parses the beginning of a line in the format of group(5) or passwd(5).
func parseAccount(line string) (account, error) {
	if fields := strings.SplitN(line, ":", 4); len(fields) == 4 && fields[0] != "" {
		if id, ok := parseID(fields[2]); ok {
			return account{fields[0], id}, nil
		}
	}
	return account{}, fmt.Errorf("getent printed %.80q, which is not an account", line)
}

func parseID(text string) (id uint32, ok bool) {
	n, err := strconv.ParseUint(text, 10, 32)
	return uint32(n), err == nil && n != invalidID
}

// groupID returns the ID of the group with the given name or number, or invalidID if there is no such group.
func (n *nameService) groupID(name string) (uint32, error) {
	if g, err := user.LookupGroup(name); err == nil {
		name = g.Gid
	}
	if id, ok := parseID(name); ok {
		return id, nil
	}
	if strings.HasPrefix(name, "-") { // getent would take this for an option.
		return invalidID, nil
	}
	group, err := n.get("group", name)
	if errors.Is(err, errNoAccount) {
		return invalidID, nil
	}
	return group.id, err
}

// userName returns the name of a user, or the numeric ID if the host has no name for it.
func (n *nameService) userName(uid uint32) string {
	id := strconv.FormatUint(uint64(uid), 10)
	if u, err := user.LookupId(id); err == nil {
		return u.Username
	}
	if u, err := n.get("passwd", id); err == nil {
		return u.name
	}
	return id
}

// accounts is shared by all servers, because the name services belong to the host.
var accounts nameService

// UserName returns the name of the peer's user, or the numeric ID if the host has no name for it. It may wait a few
// seconds for a name service such as LDAP.
func (p Peer) UserName() string { return accounts.userName(p.UID) }
