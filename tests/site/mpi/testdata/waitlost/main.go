// Waitlost does with publish.WaitLost what the manual's program in C does.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"

	"rollcall/view/publish"
)

func main() {
	lost, err := publish.WaitLost(context.Background(), os.Getenv("ROLLCALL_SOCKET"), os.Args[1])
	if errors.Is(err, publish.ErrUnknownNode) {
		os.Exit(2)
	} else if err != nil {
		log.Fatal(err)
	}
	fmt.Println("lost", lost[0])
}
