package publish_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"rollcall/view/publish"
)

// A checkpoint library opens the view once and checks it before every step. Each check costs a few loads from memory.
func ExampleReader() {
	r, err := publish.Open("")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return
	}
	defer r.Close()
	switch {
	case r.Retired():
		if err := r.Reopen(); err != nil {
			fmt.Fprintln(os.Stderr, err)
		}
	case !r.Valid():
		fmt.Println("this node may be cut off: delay writes to shared storage")
	case r.Gone("cn017"):
		fmt.Println("cn017 is not a member in epoch", r.Epoch())
	}
}

// A runtime sleeps until the view changes or the lease ends or returns.
func ExampleWatcher() {
	r, err := publish.Open("")
	if err != nil {
		log.Fatal(err)
	}
	defer r.Close()
	w, err := r.Watch()
	if err != nil {
		log.Fatal(err)
	}
	defer w.Close()
	for w.Wait(context.Background()) == nil {
		switch {
		case r.Gone("cn017"):
			fmt.Println("cn017 is out of the view in epoch", r.Epoch())
		case !r.Valid():
			fmt.Println("this node may be cut off: delay writes to shared storage")
		}
	}
}

// A runtime sleeps until the view changes.
func ExampleReader_Wait() {
	r, err := publish.Open("")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return
	}
	defer r.Close()
	ctx := context.Background()
	for v, err := r.Wait(ctx, nil); err == nil; v, err = r.Wait(ctx, v) {
		if v != nil {
			fmt.Println("epoch", v.Epoch, "has", len(v.Members), "nodes")
		}
	}
}

// A tool prints the current view, and prints it again after every change.
func ExampleClient() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for d, err := range publish.NewClient("").Watch(ctx) {
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return
		}
		if err := publish.Table(os.Stdout, d); err != nil {
			return
		}
	}
}
