package vm

import (
	"path/filepath"
	"strings"
	"testing"

	"rollcall/tests/must"
	"rollcall/tests/vm/machine"
)

// dataPlaneTests lists, by command, the tests whose results depend most on the kernel.
var dataPlaneTests = map[string][]string{
	"kernel.test -vendor-kernel": {
		"TestProgramsLoad", "TestDifferential", "TestKernelAdopt", "TestRepliesReportDaemonExit",
		"TestKernelServesAnyLinkHeader/24_bytes,_IPv6_false", // This is the header of IPoIB.
		"TestClockNeedsNoMetadata", "TestKernelSendsHeartbeats", "TestKernelRetriesSilentMember", "TestHeartbeatsFollowGateway",
	},
	"fence.test": {
		"TestFenceDropsSpoofedPackets", "TestFenceCloses", "TestReplacedFenceKeepsCounters", "TestStandInAnswers",
		"TestFenceStaysClosedAfterPause", "TestFreezeAndThaw", "TestBridgeLearnsFromAnnouncement",
	},
}

// TestDataPlane tests the frame logic, the clock, routed heartbeats and the VM fence on Linux 6.1, or on the kernel
// that -kernel names. The guest keeps virtual time, so the results do not depend on the load of this host.
func TestDataPlane(t *testing.T) {
	must.Suite(t, "vm", "given-kernel")
	series := "6.1"
	if *kernelImage != "" {
		series = givenKernel
	}
	kernel, files := kernelOf(t, series).WithModules("bridge", "tun"), machine.Files{}
	for _, binary := range []string{"kernel.test", "fence.test"} {
		files["/bin/"+binary] = filepath.Join(binaries, binary)
	}
	guest, err := kernel.BootAlone(t.Context(), files)
	must.Do(t, err)
	defer guest.Close()
	for command, tests := range dataPlaneTests {
		for _, test := range tests {
			t.Run(test, func(t *testing.T) {
				ctx, cancel := beforeDeadline(t)
				defer cancel()
				out, err := guest.Run(ctx, "sh", "-c",
					"ulimit -l unlimited; ROLLCALL_REQUIRE_BPF=1 ROLLCALL_STEPS=20000 "+command+" -test.v -test.run=^"+test+"$")
				if err != nil || !strings.Contains(out, "--- PASS: "+test+" ") || strings.Contains(out, "--- SKIP") {
					t.Errorf("the test failed or was skipped on Linux %s: %.150v\n%s\nthe console:\n%s", kernel.Release, err, out, guest.Console())
				}
			})
		}
	}
}
