package publish

import (
	"cmp"
	"os"

	"golang.org/x/sys/unix"
)

// socketVariable names the socket of the daemon that a program must use, such as that of its job's private cluster.
const socketVariable = "ROLLCALL_SOCKET"

// socketOrDefault returns the path that an argument selects. The commands, the C header and the Python module apply the
// same rule.
func socketOrDefault(socket string) string {
	if socket == "" && !hasGainedPrivileges() {
		socket = os.Getenv(socketVariable)
	}
	return cmp.Or(socket, DefaultSocket)
}

// hasGainedPrivileges reports whether the program must distrust its environment, as a set-user-ID program must.
func hasGainedPrivileges() bool {
	const atSecure = 23      // This is AT_SECURE of getauxval(3).
	vector, _ := unix.Auxv() // Linux gives every program this vector.
	for _, entry := range vector {
		if entry[0] == atSecure {
			return entry[1] != 0
		}
	}
	return false
}
