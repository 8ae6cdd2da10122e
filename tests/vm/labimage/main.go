// Command image makes what the virtual machines of rollcall-lab boot: a kernel of Debian, and a small file system whose
// daemon lets anybody read its view.
//
//	image CACHE FOLDER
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
		fmt.Fprintln(os.Stderr, "usage: image CACHE FOLDER")
		os.Exit(2)
	}
	ctx := context.Background()
	kernel, err := machine.Fetch(ctx, os.Args[1], "6.1")
	if err == nil {
		err = kernel.Node(ctx, os.Args[2], service)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "image:", err)
		os.Exit(1)
	}
}
