package api

import "rollcall/view/publish"

var _ publish.SurveySizer = (*Source)(nil)

// SurveySize implements publish.SurveySizer.
func (s *Source) SurveySize(path string) int {
	switch in := s.Installed(); {
	case path == "/v1/virtual":
		return s.DaemonsAskedForVMs()
	case in == nil:
		return 0
	case path == "/v1/virtual-disks":
		return min(len(s.Config.Virtual.Hosts), in.Len())
	default:
		return in.Len()
	}
}
