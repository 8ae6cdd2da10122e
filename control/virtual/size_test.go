package virtual

import (
	"strings"
	"testing"
)

func TestSize(t *testing.T) {
	for n, want := range map[size]string{0: "0 bytes", 1000: "1000 bytes", 1 << 10: "1K", 1536 << 20: "1536M", 8 << 30: "8G", 1 << 52: "4096T"} {
		if n.String() != want {
			t.Errorf("size %d is formatted as %v, want %s", n, n, want)
		}
	}
	s := Spec{Name: "mpi", CPUs: 64, Memory: 512 << 30}
	if err := s.Fits([]Host{{CPUs: 4, Memory: 2 << 30}}); err == nil ||
		!strings.HasSuffix(err.Error(), "no host offers both 64 CPUs and 512G of memory: the maximums are 4 and 2G") {
		t.Error(err)
	}
}
