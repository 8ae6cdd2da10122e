package vmd

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// A system call on a network file system blocks its thread until the server answers, and Go cannot interrupt it. All
// I/O on the directories for disks and images therefore goes through callStorage, which lets the caller walk away.

const (
	// storageCallTimeout limits the wait for a call whose context has no earlier deadline.
	storageCallTimeout = time.Minute
	// storageCallsMax limits the unfinished calls, and thus the threads that hung storage can hold.
	storageCallsMax = 1024
)

// errStorageHangs is wrapped by the error of a call that did not finish in time.
var errStorageHangs = errors.New("the storage does not answer")

// storageCalls holds the unfinished calls. It is global, because the threads that it limits belong to the process.
var storageCalls = struct {
	sync.Mutex
	byKey map[string]storageCall
}{byKey: map[string]storageCall{}}

type storageCall struct {
	began time.Time
	done  chan struct{} // done is closed when the call has finished.
}

// hasOverdueStorageCall reports whether a call has been running for longer than storageCallTimeout.
func hasOverdueStorageCall() bool {
	storageCalls.Lock()
	defer storageCalls.Unlock()
	for _, call := range storageCalls.byKey {
		if time.Since(call.began) > storageCallTimeout {
			return true
		}
	}
	return false
}

// callStorage runs f and returns its results, unless ctx ends first. In that case f may continue in the background, so
// it must share no variables with the caller. Calls with the same key, which is usually a VM's directory, run one
// after the other. A caller that keeps retrying therefore holds only one thread.
func callStorage[T any](ctx context.Context, key string, f func() (T, error)) (none T, _ error) {
	ctx, cancel := context.WithTimeout(ctx, storageCallTimeout)
	defer cancel()
	done, err := beginStorageCall(ctx, key)
	if err != nil {
		return none, err
	}
	var result T
	go func() {
		result, err = f()
		storageCalls.Lock()
		defer storageCalls.Unlock()
		delete(storageCalls.byKey, key)
		close(done)
	}()
	select {
	case <-done:
		return result, err
	case <-ctx.Done():
		return none, errStorageHangs
	}
}

// beginStorageCall waits until no call with the key is unfinished, and registers a new one.
func beginStorageCall(ctx context.Context, key string) (done chan struct{}, _ error) {
	for ctx.Err() == nil {
		storageCalls.Lock()
		earlier, full := storageCalls.byKey[key].done, len(storageCalls.byKey) >= storageCallsMax
		if earlier == nil && !full {
			done = make(chan struct{})
			storageCalls.byKey[key] = storageCall{time.Now(), done}
		}
		storageCalls.Unlock()
		switch {
		case done != nil:
			return done, nil
		case earlier == nil:
			return nil, fmt.Errorf("%w: %d operations are waiting for it", errStorageHangs, storageCallsMax)
		}
		select {
		case <-earlier:
		case <-ctx.Done():
		}
	}
	return nil, errStorageHangs
}
