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
func flooded(target func(*trial, context.Context) (string, error)) func(context.Context, *trial) error {
	return func(ctx context.Context, f *trial) error {
		to, err := target(f, ctx)
		if err != nil {
			return err
		}
		f.markAffected(to)
		from, err := f.member(ctx)
		if err != nil {
			return err
		}
		span := min(time.Second, f.plan.During/10)
		var errs []error
		floods := 0
		for ctx.Err() == nil {
			for _, kind := range flood.Kinds() {
				out, err := f.runLabCommand(ctx, "flood", to, kind, "--from", from,
					"--name", f.cluster.Options().Lab, "--for", span.String(), "-o", "json")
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
				f.count("frames sent", int(r.Sent))
				f.count("frames refused", int(r.Refused()))
				errs = append(errs, checkFlood(kind, &r))
			}
		}
		if floods == 0 {
			errs = append(errs, errors.New("no flood ran to completion"))
		}
		return errors.Join(errs...)
	}
}

// checkFlood returns an error if a flood sent nothing, or if the target rejected too few of its frames.
func checkFlood(kind string, r *flood.Result) error {
	const nearly = 0.95 // Some frames may have been dropped by a full queue.
	if refused := r.Refused(); r.Sent == 0 || float64(refused) < nearly*float64(r.Sent) {
		return fmt.Errorf("%s: %d frames sent, %d refused: %v", kind, r.Sent, refused, r.Counted)
	}
	return nil
}
