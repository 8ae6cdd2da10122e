// Command rollcall is described in package cli.
package main

import "rollcall/cmd/internal/cli"

func main() { cli.Main() }
