package names

import "testing"

// TestFindRequiresUnambiguousMatch checks that a name matches only if exactly one known name fits.
func TestFindRequiresUnambiguousMatch(t *testing.T) {
	hosts := Hosts{}
	for _, name := range []string{
		"cn1", "CN2", "cn3.rack.example", "cn4.a.example", "cn4.b.example", "cn5", "CN5", "cn6", "cn6.example", "sw.1", "sw.2", "cn7", "cn7",
	} {
		hosts.Add(name)
	}
	for name, want := range map[string]string{
		"cn1": "cn1", "CN1": "cn1", "cn1.rack.example": "cn1", "Cn1.Rack.Example.": "cn1",
		"cn2": "CN2", "cn2.example": "CN2",
		"cn3": "cn3.rack.example", "CN3.rack": "cn3.rack.example", "cn3.rack.example.org": "cn3.rack.example", "cn3.ra": "", "cn3.row.example": "",
		"cn4": "", "cn4.a": "cn4.a.example", "cn4.a.example": "cn4.a.example", "cn4.c.example": "",
		"cn5": "cn5", "CN5": "CN5", "Cn5": "", "cn5.example": "",
		"cn6": "cn6", "cn6.example": "cn6.example", "CN6": "cn6", "cn6.example.org": "",
		"sw": "", "sw.1": "sw.1", "sw.3": "", "cn7": "cn7", "CN7": "cn7",
		"cn10": "", "cn01": "", "": "", ".": "",
	} {
		if got := hosts.Find(name); got != want {
			t.Errorf("%q: got %q, want %q", name, got, want)
		}
	}
}

// TestSuggest checks that the most similar host name is suggested.
func TestSuggest(t *testing.T) {
	known := []string{"n01", "n02", "n07", "n17", "login-1", "gpu"}
	for name, want := range map[string]string{
		"n1": "n01", "n7": "n07", "n0017": "n17", "m17": "n17", "lgoin-1": "login-1", "login_1": "login-1", "gpu1": "gpu",
		"n9": "n01", "x": "", "storage": "", "": "",
	} {
		if want != "" {
			want = ": did you mean \"" + want + "\"?"
		}
		if got := Suggest(name, known); got != want {
			t.Errorf("%q: got %q, want %q", name, got, want)
		}
	}
}
