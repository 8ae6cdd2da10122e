// Command kexec replaces the running kernel of a test VM immediately, without a shutdown.
//
//	kexec IMAGE COMMAND-LINE
package main

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

func main() {
	fmt.Fprintln(os.Stderr, "kexec:", run(os.Args[1:]))
	os.Exit(1)
}

// run returns only if it fails.
func run(args []string) error {
	if len(args) != 2 {
		return errors.New("usage: kexec IMAGE COMMAND-LINE")
	}
	image, err := os.Open(args[0])
	if err != nil {
		return err
	}
	defer image.Close()
	if err := unix.KexecFileLoad(int(image.Fd()), -1, args[1], unix.KEXEC_FILE_NO_INITRAMFS); err != nil {
		return fmt.Errorf("load %s: %w", args[0], err)
	}
	return fmt.Errorf("start the new kernel: %w", unix.Reboot(unix.LINUX_REBOOT_CMD_KEXEC))
}
