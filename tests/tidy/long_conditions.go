package tidy

import (
	"fmt"
	"strings"
)

// MaxLongConditions caps the lines of control/, without its tests, that contain three or more logical operators.
const MaxLongConditions = 50

// CheckLongConditions reports all such lines if there are more than limit.
func CheckLongConditions(t *Tree, limit int) []Finding {
	var found []Finding
	for _, f := range t.Files {
		if !strings.HasPrefix(f.Path, "control/") || f.Syntax == nil || f.Test() {
			continue
		}
		for i, line := range strings.Split(f.Text, "\n") {
			if code := comment.ReplaceAllString(line, ""); strings.Count(code, "&&")+strings.Count(code, "||") >= 3 {
				found = append(found, Finding{fmt.Sprintf("%s:%d", f.Path, i+1),
					fmt.Sprintf("more than %d lines have three or more logical operators: name a part of a condition", limit)})
			}
		}
	}
	if len(found) <= limit {
		return nil
	}
	return found
}
