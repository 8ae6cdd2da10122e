package textfile

import (
	"strings"
	"testing"
)

func TestDecodeFollowsTheByteOrderMark(t *testing.T) {
	for file, want := range map[string]string{
		"":                            "",
		"a":                           "a",
		"\ufeff":                      "",
		"\ufeffä\r\n":                 "ä\r\n",
		"\xff\xfe\xe4\x00\n\x00":      "ä\n",
		"\xfe\xff\x00\xe4\x00\n":      "ä\n",
		"\xff\xfea\x00b":              "a\ufffd",
		"\x1f\x8b\xe4\x00 compressed": "\x1f\x8b\xe4\x00 compressed",
		"\xff\xfe" + strings.Repeat("\xac\x20", 10_000): strings.Repeat("€", 10_000),
	} {
		if got := string(Decode([]byte(file))); got != want {
			t.Errorf("%.40q gives %.40q, want %.40q", file, got, want)
		}
	}
}
