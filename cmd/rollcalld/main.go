// Command rollcalld is described in package daemon.
package main

import "rollcall/cmd/internal/daemon"

func main() { daemon.Main() }
