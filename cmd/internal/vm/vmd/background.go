package vmd

import (
	"context"
	"errors"
	"sync"
)

// errImagePending delays a start.
var errImagePending = errors.New("its host is copying or verifying its image")

// background runs work on images, which may take longer than a start can wait. Its zero value is ready for use.
type background[T any] struct {
	mu    sync.Mutex
	byKey map[string]*job[T]
}

// job is one piece of work. result and err may be read once done is closed.
type job[T any] struct {
	done   chan struct{}
	result T
	err    error
}

// await returns the result of the job with the given key, and first starts work as that job if there is none. It
// returns errImagePending if ctx ends first. A job is forgotten once its result has been returned, unless it has
// succeeded and remember is set.
func (b *background[T]) await(ctx context.Context, key string, remember bool, work func() (T, error)) (none T, _ error) {
	j := b.start(key, work)
	select {
	case <-j.done:
	case <-ctx.Done():
	}
	if !isClosed(j.done) {
		return none, errImagePending
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if isKept := remember && j.err == nil; !isKept && b.byKey[key] == j {
		delete(b.byKey, key)
	}
	return j.result, j.err
}

func (b *background[T]) start(key string, work func() (T, error)) *job[T] {
	b.mu.Lock()
	defer b.mu.Unlock()
	if j := b.byKey[key]; j != nil {
		return j
	}
	if b.byKey == nil {
		b.byKey = map[string]*job[T]{}
	}
	j := &job[T]{done: make(chan struct{})}
	b.byKey[key] = j
	go func() {
		defer close(j.done)
		j.result, j.err = work()
	}()
	return j
}
