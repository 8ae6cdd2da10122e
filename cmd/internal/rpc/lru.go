package rpc

import "container/list"

// lru is a map that remembers the order in which its keys were last put. The zero value is empty. It is not safe for
// concurrent use.
type lru[K comparable, V any] struct {
	order    list.List // of lruEntry, oldest first
	elements map[K]*list.Element
}

type lruEntry[K comparable, V any] struct {
	key   K
	value V
}

func (l *lru[K, V]) len() int { return len(l.elements) }

func (l *lru[K, V]) has(key K) bool { return l.elements[key] != nil }

func (l *lru[K, V]) get(key K) (value V, ok bool) {
	if e := l.elements[key]; e != nil {
		return e.Value.(lruEntry[K, V]).value, true
	}
	return value, false
}

// put stores a value and makes its key the newest.
func (l *lru[K, V]) put(key K, value V) {
	l.remove(key)
	if l.elements == nil {
		l.elements = map[K]*list.Element{}
	}
	l.elements[key] = l.order.PushBack(lruEntry[K, V]{key, value})
}

// remove deletes a key and reports whether it was present.
func (l *lru[K, V]) remove(key K) bool {
	e := l.elements[key]
	if e != nil {
		l.order.Remove(e)
		delete(l.elements, key)
	}
	return e != nil
}

// oldest returns the entry that was put longest ago. The map must not be empty.
func (l *lru[K, V]) oldest() (K, V) {
	e := l.order.Front().Value.(lruEntry[K, V])
	return e.key, e.value
}

// trim removes the oldest entry if there are more than limit, and returns it.
func (l *lru[K, V]) trim(limit int) (key K, value V, removed bool) {
	if l.len() <= limit {
		return key, value, false
	}
	key, value = l.oldest()
	return key, value, l.remove(key)
}

// values iterates over the values, oldest first.
func (l *lru[K, V]) values(yield func(V) bool) {
	for e := l.order.Front(); e != nil; e = e.Next() {
		if !yield(e.Value.(lruEntry[K, V]).value) {
			return
		}
	}
}
