// Command labimage writes the files that the VMs of rollcall-lab boot: a Debian kernel, and a small initramfs whose
// daemon serves its view over HTTP.
//
//	labimage CACHE DIRECTORY
package main

import (
	"context"
	"fmt"
	"os"

	"rollcall/tests/vm/machine"
)

const service = `#!/bin/sh
exec rollcalld --http :7747
`

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: labimage CACHE DIRECTORY")
		os.Exit(2)
	}
	ctx := context.Background()
	kernel, err := machine.Fetch(ctx, os.Args[1], "6.1")
	if err == nil {
		err = kernel.Node(ctx, os.Args[2], service)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "labimage:", err)
		os.Exit(1)
	}
}
