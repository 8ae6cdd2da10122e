package torture

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"rollcall/tests/lab/flood"
)

// flooded returns a fault that floods the target with each kind of invalid frame in turn.
func flooded(target func(*field, context.Context) (string, error)) func(context.Context, *field) error {
	return func(ctx context.Context, f *field) error {
		to, err := target(f, ctx)
		if err != nil {
			return err
		}
		f.touch(to)
		from, err := f.member(ctx)
		if err != nil {
			return err
		}
		span := min(time.Second, f.plan.During/10)
		var errs []error
		floods := 0
		for ctx.Err() == nil {
			for _, kind := range flood.Kinds() {
				out, err := f.lab(ctx, "flood", to, kind, "--from", from, "--name", f.cluster.Options().Lab, "--for", span.String(), "-o", "json")
				if ctx.Err() != nil {
					break // The flood was killed before it could print its result.
				}
				var r flood.Result
				if err == nil {
					err = json.Unmarshal(out, &r)
				}
				if err != nil {
					return errors.Join(append(errs, err)...)
				}
				floods++
				f.note("frames sent", int(r.Sent))
				f.note("frames refused", int(r.Refused()))
				errs = append(errs, counted(kind, &r))
			}
		}
		if floods == 0 {
			errs = append(errs, errors.New("no flood ran to completion"))
		}
		return errors.Join(errs...)
	}
}

// checkFlood returns an error if a flood sent nothing, or if the target rejected too few of its frames.
func counted(kind string, r *flood.Result) error {
	const nearly = 0.95 // Some frames may have been dropped by a full queue.
	if refused := r.Refused(); r.Sent == 0 || float64(refused) < nearly*float64(r.Sent) {
		return fmt.Errorf("%s: %d frames sent, %d refused: %v", kind, r.Sent, refused, r.Counted)
	}
	return nil
}
