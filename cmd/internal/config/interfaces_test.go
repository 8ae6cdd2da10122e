package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestInterfacesAcceptSubnets(t *testing.T) {
	for _, c := range []struct{ lines, want string }{
		{`["10.1.2.3/16", "ib0", "FD00:1:0::/64"]`, "[10.1.0.0/16 ib0 fd00:1::/64]"},
		{`["10.1.0.0/16"]` + "\naddress = \"10.1.0.7\"", "[10.1.0.0/16]"},
		{`["10.1.0.0/16"]` + "\naddress = \"10.2.0.7\"", "10.2.0.7 is not in 10.1.0.0/16"},
		{`["10.1.0.0/16", "10.1.5.0/24"]`, "10.1.0.0/16 and 10.1.5.0/24 overlap"},
		{`["10.1.0.0/16", "10.1.0.1/16"]`, "overlap"},
		{`["10.1.0.0"]`, "neither an interface name nor a subnet"},
		{`["10.1.0.0/33"]`, "neither an interface name nor a subnet"},
		{`["10.1.0.0/255.255.0.0"]`, "neither an interface name nor a subnet"},
		{`["0.0.0.0/0"]`, "not a subnet of global unicast addresses"},
		{`["fe80::/64"]`, "not a subnet of global unicast addresses"},
		{`["::ffff:10.1.0.0/112"]`, "not a subnet of global unicast addresses"},
	} {
		parsed, err := Parse("f", []byte(strings.Replace(good, `["hsn0"]`, c.lines, 1)), nil)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(parsed.Interfaces)
		}
		if !strings.Contains(got, c.want) || (err == nil) != strings.HasPrefix(c.want, "[") {
			t.Errorf("interfaces = %s: got %s, want %s", c.lines, got, c.want)
		}
	}
}
