package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"rollcall/cmd/internal/cli/clitest"
	"rollcall/dataplane/plane"
	"rollcall/view/publish"
)

// TestGolden runs the command lines in testdata against a fake daemon. The directive "rollcall" runs the arguments
// below it, where "" is an empty argument. The directive "daemon" changes the daemon's answers. The expected output
// marks the lines of standard error and ends with the exit code.
//
// To update the files, run go test ./cmd/rollcall -run TestGolden -rewrite.
func TestGolden(t *testing.T) {
	t.Parallel()
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		t.Parallel()
		f := clitest.Start(t)
		socket := f.Socket
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			switch d.Cmd {
			case "rollcall":
				args := strings.Fields(d.Input)
				for i := range args {
					if args[i] == `""` {
						args[i] = ""
					}
				}
				return invoke(t.Context(), socket, args...).String()
			case "daemon":
				socket = f.Socket
				f.Set(func(doc *publish.Document) { *doc = clitest.Document(7) })
				f.Refuse, f.Rotated, f.Silent, f.Paced = "", d.HasArg("turned"), d.HasArg("silent"), clitest.Ticking()
				switch {
				case d.HasArg("gone"):
					socket = filepath.Join(t.TempDir(), "nobody")
				case d.HasArg("thread"):
					f.Paced = publish.Pacing{Pacer: plane.PacerThread, Refused: plane.ByConfiguration, CPU: 1}
				case d.HasArg("clockless"):
					f.Paced = publish.Pacing{
						Pacer: plane.PacerThread, Refused: "make the veth pair rc-1-t, rc-1-w: operation not supported", CPU: -1,
					}
				case d.HasArg("lost"):
					f.Paced.Lost = 2
				case d.HasArg("expired-lease"):
					f.LeaseExpired = true
				case d.HasArg("invalid"):
					f.Set(func(doc *publish.Document) { doc.Valid, doc.LeaseMS = false, 0 })
				case d.HasArg("new"):
					f.Set(func(doc *publish.Document) { *doc = publish.NewDocument(nil, nil, nil); doc.Cluster = "tofu" })
				case d.HasArg("degraded"):
					f.Set(func(doc *publish.Document) { doc.SetFindings(clitest.FindingsAbout(d.CmdArgs[0].Vals)) })
					f.Set(func(doc *publish.Document) { doc.Valid = !d.HasArg("expired") })
					if d.HasArg("omitted") {
						f.Set(func(doc *publish.Document) { doc.FindingsOmitted = 3 })
					}
					if d.HasArg("announced") {
						f.Set(func(doc *publish.Document) { doc.Members[0].Expected = new(clitest.Maintenance()) })
					}
				case d.HasArg("left"):
					f.Left = true
				case d.HasArg("not-joined"):
					f.HasNotJoined = true
				case d.HasArg("drained"):
					f.Hosts = []publish.VirtualHost{{Name: "cn001", Machines: 1, CPUs: 14, Memory: 48 << 30, Drained: true}}
				case d.HasArg("refuses"):
					f.Refuse = "cn001 is the last member: rollcall shutdown ends the cluster"
				}
				return ""
			}
			t.Fatalf("unknown case %q", d.Cmd)
			return ""
		})
	})
}
