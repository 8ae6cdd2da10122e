package doctor

import (
	"errors"
	"fmt"
	"time"

	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/config"
	"rollcall/dataplane/kernel"
	"rollcall/dataplane/plane"
)

// checkRails checks the interface of each rail.
func checkRails(c *config.Config) (found []Result) {
	opt := command.RailOptions(c)
	bindings, _ := plane.BindRails(&opt) // It fails if no rail works or one is unsupported, and the loop reports both.
	for i, name := range c.Devices() {
		b, err := opt.Rails[i].Bind(opt.UsesUDP())
		var missing *plane.MissingError
		switch {
		case bindings != nil && errors.As(bindings[i].Absence(), &missing):
			found = append(found, Result{"interface", VerdictNote, missing.What + ", so the node uses only its other rails", missing.Remedy})
		case err != nil && !errors.As(err, &missing):
			found = append(found, Result{"interface", verdictFail, err.Error(), ""})
		case err != nil && opt.Rails[i].Subnet().IsValid():
			found = append(found, Result{"interface", verdictFail, missing.What, missing.Remedy})
		default:
			found = append(append(found, checkInterface(c, name)), checkStacking(c, &b.Link)...)
		}
	}
	if _, err := plane.LocalEndpoints(opt); bindings != nil && err != nil { // Each rail works, but not together.
		found = append(found, Result{"interface", verdictFail, err.Error(), ""})
	}
	return found
}

// checkStacking checks the bonds below an interface, and the VRF above it.
func checkStacking(c *config.Config, link *plane.Link) (found []Result) {
	if err := link.CheckStacking(); err != nil {
		found = append(found, Result{"interface", verdictFail, err.Error(), ""})
	}
	if err := link.CheckXDP(); err != nil && (c.Attach == plane.AttachNative || c.Attach == plane.AttachGeneric) {
		found = append(found, Result{"interface", VerdictNote, err.Error(), ""})
	}
	return found
}

// checkWithoutEthernet reports how frames are answered on an interface that has no Ethernet headers, such as IPoIB.
// what describes the interface.
func checkWithoutEthernet(c *config.Config, d *kernel.Device, what string) Result {
	what += ", no Ethernet headers"
	switch {
	case c.Transport != plane.TransportUDP:
		return Result{"interface", verdictFail, what, `set transport = "udp"`}
	case c.Attach == plane.AttachSocket:
		return OK("interface", what+": the daemon answers, as configured")
	case c.Attach != plane.AttachAuto && c.Attach != plane.AttachTC:
		return Result{"interface", verdictFail, what + ", which XDP needs", `set attach = "auto"`}
	case d.Door != "":
		what += ", attached: " + d.Door
	}
	return OK("interface", what+": the kernel answers through TC")
}

// checkFabric warns if the node's rails weaken the guarantees of the kernel data plane.
func checkFabric(c *config.Config) []Result {
	var devices []*kernel.Device
	for _, name := range c.Devices() {
		d, err := kernel.InspectDevice(name)
		if err != nil {
			return nil // checkInterface reports it.
		}
		devices = append(devices, d)
	}
	return judgeFabric(devices, c.Interval*time.Duration(c.Rounds))
}

// safeTimeout is the interval of the profile "safe" times its rounds.
const safeTimeout = 500 * time.Millisecond

// judgeFabric judges the devices of all rails. timeout is the configured interval times the number of rounds.
func judgeFabric(devices []*kernel.Device, timeout time.Duration) (found []Result) {
	onlyInfiniBand := len(devices) > 0
	for _, d := range devices {
		onlyInfiniBand = onlyInfiniBand && d.Layer.SubnetManager
		if d.Layer.Scheduled {
			found = append(found, Result{"fabric", VerdictNote,
				fmt.Sprintf("%s (%s) passes every packet through a process or kernel thread, so a busy CPU can silence this rail", d.Name, d.Driver),
				"use the underlying interface, or add it as a second rail"})
		}
	}
	if onlyInfiniBand && timeout < safeTimeout {
		found = append(found, Result{"fabric", VerdictNote,
			fmt.Sprintf("all rails are IPoIB, which stalls during a subnet manager failover, and leases last less than %v", timeout),
			`add an Ethernet rail to interfaces, or set profile = "safe"`})
	}
	return found
}
