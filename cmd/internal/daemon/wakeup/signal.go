// Package wakeup lets goroutines wait for a change of state that another goroutine makes.
package wakeup

import "sync"

// Signal notifies any number of goroutines of a change. The zero value is ready to use.
type Signal struct {
	mu sync.Mutex
	c  chan struct{}
}

// Changed returns a channel that the next call of Raise closes. To avoid missing a change, call Changed before reading
// the state that the signal refers to.
func (s *Signal) Changed() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.c == nil {
		s.c = make(chan struct{})
	}
	return s.c
}

// Raise wakes all waiting goroutines. It does not block.
func (s *Signal) Raise() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.c != nil {
		close(s.c)
		s.c = nil
	}
}
