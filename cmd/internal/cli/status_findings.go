package cli

import (
	"context"
	"fmt"
	"time"

	"rollcall/cmd/internal/cli/describe"
	"rollcall/view/publish"
)

// explainUnknownFindings returns a line if a node with a valid view has no findings. The line gives advice only if they
// should have arrived since the node started and joined.
func (a *app) explainUnknownFindings(ctx context.Context, s *publish.StatusDocument) [][2]string {
	if !s.FindingsUnknown || !s.Valid {
		return nil
	}
	isNew := time.Since(s.Started) <= describe.FindingsWait
	if !isNew {
		self, err := a.Client().Node(ctx, "")
		isNew = err == nil && time.Since(self.Since) <= describe.FindingsWait
	}
	if isNew {
		return [][2]string{{"finding", describe.FindingsPending}}
	}
	return [][2]string{{"finding", describe.FindingsUnknown}}
}

// describeChecks returns one line for each host check of this node.
func describeChecks(s *publish.StatusDocument) (lines [][2]string) {
	for _, r := range s.Checks {
		lines = append(lines, [2]string{"check", describe.Check(r, true)})
	}
	return lines
}

// summarizeFindings returns one line for each finding.
func summarizeFindings(findings []publish.Finding) (lines [][2]string) {
	for _, f := range findings {
		lines = append(lines, [2]string{f.Label(), fmt.Sprintf("%v, since %s%s", f, publish.When(f.Since), describe.Acknowledgment(f))})
	}
	return lines
}

// explainFindings returns the lines of summarizeFindings, each followed by its evidence and the next thing to check.
func explainFindings(findings []publish.Finding) (lines [][2]string) {
	for i, summary := range summarizeFindings(findings) {
		lines = append(lines, summary, [2]string{"evidence", findings[i].Evidence}, [2]string{"next check", findings[i].NextCheck})
	}
	return lines
}
