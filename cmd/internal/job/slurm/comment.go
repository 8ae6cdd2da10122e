package slurm

import (
	"context"
	"strings"

	"rollcall/cmd/internal/slurm/client"
)

// commentPrefix marks the comments that SetComment may replace.
const commentPrefix = "rollcall: "

// SetComment stores a text in the job's Comment, unless the user or the site has put another text there. It checks the
// result, because Slurm's signals for the job can also reach the wrapper's own commands.
func (j *Job) SetComment(ctx context.Context, text string) {
	for range attemptsMax {
		current, err := client.Run(ctx, "squeue", "--noheader", "--jobs="+j.id(), "--format=%k")
		current, _, isComplete := strings.Cut(current, "\n")
		switch {
		case client.IsUnanswered(err):
		case err != nil, current == commentPrefix+text:
			return
		case !isComplete:
		case current == "(null)", strings.HasPrefix(current, commentPrefix):
			_, _ = client.Run(ctx, "scontrol", "update", "JobId="+j.id(), "Comment="+commentPrefix+text)
		default:
			return
		}
	}
}
