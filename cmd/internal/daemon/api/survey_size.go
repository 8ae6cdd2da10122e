package api

import (
	"strings"

	"rollcall/view/publish"
)

var _ publish.SurveySizer = (*Source)(nil)

// SurveySize implements publish.SurveySizer.
func (s *Source) SurveySize(path string) int {
	switch in := s.Installed(); {
	case strings.HasPrefix(path, "/v1/virtual"):
		return s.VMHandlers.SurveySize(path)
	case in == nil:
		return 0
	default:
		return in.Len()
	}
}
