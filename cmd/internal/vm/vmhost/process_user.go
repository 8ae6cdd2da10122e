package vmhost

import (
	"fmt"
	"os"
	"strings"
)

// UserOfProcess returns the real user of the process with the given directory in /proc.
func UserOfProcess(proc string) (user uint32, _ error) {
	status, err := os.ReadFile(proc + "/status")
	if err == nil {
		_, line, _ := strings.Cut(string(status), "\nUid:")
		_, err = fmt.Sscan(line, &user)
	}
	if err != nil {
		return 0, fmt.Errorf("find the user of %s: %w", proc, err)
	}
	return user, nil
}
