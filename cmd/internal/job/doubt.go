package job

import (
	"cmp"
	"errors"
	"fmt"
	"sync/atomic"
)

var errInDoubt = errors.New("only a requeue is safe")

// doubt records that something has happened that makes a restart unsafe. It is safe for concurrent use.
type doubt struct {
	why atomic.Pointer[string]
}

func (d *doubt) raise(why string) { d.why.Store(&why) }

// reason returns the last reason for the doubt, or "" if there is none.
func (d *doubt) reason() string { return *cmp.Or(d.why.Load(), new("")) }

// check returns an error if a restart is unsafe. The doubt may have arisen after the machine had asked for obstacles.
func (d *doubt) check() error {
	if why := d.reason(); why != "" {
		return fmt.Errorf("%w: %s", errInDoubt, why)
	}
	return nil
}
