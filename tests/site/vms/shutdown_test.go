package vms

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/view/publish"
)

// acpiGuest is a boot sector that prints "up", waits for the power button, writes to its disk and powers off. It misses
// the first press, as a guest does that is still booting. SeaBIOS puts the ACPI registers of a q35 machine
// at port 0x600.
const acpiGuest = "\x31\xc0\x8e\xd8\x8e\xc0\x52" + // xor ax,ax; mov ds,ax; mov es,ax; push dx
	"\xba\x02\x06\xb8\x00\x01\xef" + // mov dx,PM1_EN; mov ax,PWRBTN; out dx,ax
	"\xba\xf8\x03\xb0u\xee\xb0p\xee\xb0!\xee" + // print "up!"
	"\xba\x00\x06" + // mov dx,PM1_STS
	"\xfb\xf4\xed\xf6\xc4\x01\x74\xe9" + // sti; hlt; in ax,dx; test ah,PWRBTN; jz print again
	"\xef\xfb\xf4\xed\xf6\xc4\x01\x74\xf8" + // out dx,ax, which clears the event; wait for the next one
	"\x5a\xb8\x01\x03\xb9\x02\x00\x30\xf6\xbb\x00\x7d\xcd\x13" + // pop dx; int 0x13: write 0x7d00 to sector 2
	"\xba\x04\x06\xb8\x00\x20\xef\xf4" // mov dx,PM1_CNT; mov ax,SLP_EN; out dx,ax; hlt

// obeyPowerButton is the end of a boot sector that powers off at the first press of the button, as acpiGuest does at the
// second.
const obeyPowerButton = "\xba\x02\x06\xb8\x00\x01\xef\xba\x00\x06\xfb\xf4\xed\xf6\xc4\x01\x74\xf8\xba\x04\x06\xb8\x00\x20\xef\xf4"

// deafGuest is like bootCounter, but ignores the power button.
const deafGuest = countBoot + "\xfb\xf4\xeb\xe4" // sti; hlt; jmp print again

// startShutdownHost starts a host with the VM polite1, which obeys the power button, and deaf1, which ignores it.
func startShutdownHost(t *testing.T) *host {
	h := startLabWithoutImages(t, cluster.Options{Nodes: 1, VMHosts: []string{"n01"}})
	h.startVMD()
	h.createShutdownGuests()
	return h
}

// createShutdownGuests creates the VMs of startShutdownHost, and waits until they have booted.
func (h *host) createShutdownGuests() {
	h.Helper()
	for name, code := range map[string]string{"polite": acpiGuest, "deaf": deafGuest} {
		image := make([]byte, 1<<20)
		copy(image, code)
		copy(image[510:], "\x55\xaa")
		h.must(os.WriteFile(filepath.Join(h.images, name), image, 0o644))
	}
	for name, output := range map[string]string{"polite": "up!", "deaf": "boot 1"} {
		h.rollcall("vc", "create", name, "--image", name, "--memory", "32M")
		h.awaitOutput(name, output)
	}
}

// awaitOutput waits until the first VM of a virtual cluster runs and has printed output, and returns that VM.
func (h *host) awaitOutput(name, output string) publish.VirtualMachine {
	h.Helper()
	return h.awaitCluster(name+" prints "+output, name, func(c *publish.VirtualCluster) bool {
		return c.Machines[0].State == publish.MachineRuns && strings.Contains(h.outputOf(c.Machines[0].Name), output)
	}).Machines[0]
}

// outputOf returns the recent console output of a VM, or "" if it has no console.
func (h *host) outputOf(machine string) string {
	output, err := h.run(labtest.Command("rollcall"), "vc", "console", machine, "--log", "-t", "10s")
	if err != nil {
		return ""
	}
	return output
}

// diskOf returns the contents of a VM's disk file.
func (h *host) diskOf(name string) string {
	disks, _ := filepath.Glob(h.dir + "/vmd/" + name + ".*/disk.qcow2")
	data, err := os.ReadFile(disks[0])
	h.must(err)
	return string(data)
}

// hasShutDown reports whether the guest of polite1 has copied the end of its boot sector, which it does at a shutdown.
func (h *host) hasShutDown() bool { return strings.Count(h.diskOf("polite1"), "\x55\xaa") >= 2 }

func isReleased(c *publish.VirtualCluster) bool { return c.Machines[0].Host == "" }

func TestStopShutsGuestsDown(t *testing.T) {
	h := startShutdownHost(t)
	h.rollcall("vc", "stop", "polite", "--shutdown", "0")
	if h.awaitCluster("it is off", "polite", isReleased); h.hasShutDown() {
		t.Fatal("--shutdown 0 has asked the guest to shut down")
	}
	h.rollcall("vc", "start", "polite")
	h.awaitOutput("polite", "up!")
	h.rollcall("vc", "stop", "polite,deaf")
	if h.awaitCluster("it has shut down", "polite", isReleased); !h.hasShutDown() {
		t.Error("the guest was powered off")
	}
	h.awaitOutput("deaf", "boot 1")
	h.rollcall("vc", "stop", "deaf", "--shutdown", "0")
	h.awaitCluster("--shutdown 0 has ended the wait", "deaf", isReleased)
	h.rollcall("vc", "start", "deaf")
	h.awaitOutput("deaf", "boot 2")
	began := time.Now()
	h.rollcall("vc", "stop", "deaf", "--shutdown", "2s")
	if h.awaitCluster("the limit has passed", "deaf", isReleased); time.Since(began) < 2*time.Second {
		t.Errorf("the guest was powered off after %v", time.Since(began))
	}
}

// startPoliteHost is like startShutdownHost, but deaf1 is stopped.
func startPoliteHost(t *testing.T) *host {
	h := startShutdownHost(t)
	h.rollcall("vc", "stop", "deaf", "--shutdown", "0")
	h.awaitCluster("it is off", "deaf", isReleased)
	return h
}

func TestRemovalShutsGuestsDown(t *testing.T) {
	h := startPoliteHost(t)
	path := filepath.Join(t.TempDir(), "polite.toml")
	h.must(os.WriteFile(path, []byte("name = \"polite\"\ncount = 0\n"), 0o644))
	h.rollcall("vc", "apply", path)
	data, err := os.ReadFile(h.awaitRetained(h.name)[0].Path)
	if err != nil || strings.Count(string(data), "\x55\xaa") < 2 {
		t.Errorf("the retained disk is that of a guest that was powered off: %v", err)
	}
}

func TestEndShutsGuestsDown(t *testing.T) {
	h := startPoliteHost(t)
	h.must(h.lab.StopVMD(h.name))
	runOn(t, h.lab, h.name, "rollcall-vmd end --config "+h.lab.Nodes()[0].Config())
	if !h.hasShutDown() {
		t.Error("the guest was powered off")
	}
}

func TestStoppingHostShutsGuestsDown(t *testing.T) {
	dir := t.TempDir()
	h := startLabWithoutImages(t, cluster.Options{Nodes: 1, VMHosts: []string{"n01"}, Programs: dir})
	h.startVMD()
	h.createShutdownGuests()
	h.rollcall("vc", "stop", "deaf", "--shutdown", "0")
	h.awaitCluster("it is off", "deaf", isReleased)
	for _, state := range []string{"running", "stopping"} {
		h.must(os.WriteFile(dir+"/systemctl", []byte("#!/bin/sh\necho "+state+"\n"), 0o755))
		h.awaitVMD()
		if h.must(h.lab.StopVMD(h.name)); h.hasShutDown() != (state == "stopping") {
			t.Errorf("the system is %s, and the guest has shut down: %v", state, h.hasShutDown())
		}
		h.must(h.lab.StartVMD(h.name))
	}
}

func TestGuestRebootsWithoutVMD(t *testing.T) {
	h := startShutdownHost(t)
	reset := func() {
		sockets, _ := filepath.Glob(h.dir + "/vmd/deaf1.*/qmp")
		h.must(sendQMP(sockets[0], "system_reset"))
	}
	h.must(h.lab.StopVMD(h.name))
	reset()
	h.poll("the guest has counted its second boot", func() string {
		if strings.Contains(h.diskOf("deaf1"), "\x55\xaa\x02") {
			return ""
		}
		return "it has not"
	})
	h.must(h.lab.StartVMD(h.name))
	h.awaitOutput("deaf", "boot 2")
	if m := h.awaitCluster("it runs", "deaf", func(*publish.VirtualCluster) bool { return true }).Machines[0]; m.Anew != "" {
		t.Errorf("rollcall-vmd had to restart the guest: %+v", m)
	}
	reset()
	h.awaitCluster("rollcall-vmd has noticed the next reboot", "deaf", func(c *publish.VirtualCluster) bool { return c.Machines[0].Starts == 2 })
}

// awaitVMD waits until this host's rollcall-vmd serves requests, and so has adopted its VMs.
func (h *host) awaitVMD() {
	h.Helper()
	h.awaitRetained()
}

// sendQMP runs a command on the operator's socket of a VM.
func sendQMP(socket, command string) error {
	conn, err := net.Dial("unix", socket)
	if err != nil {
		return err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(waitTimeout))
	_, err = fmt.Fprintf(conn, `{"execute":"qmp_capabilities"}{"execute":%q,"id":1}`, command)
	for answers, id := json.NewDecoder(conn), 0; err == nil && id == 0; {
		var answer struct{ ID int }
		err = answers.Decode(&answer)
		id = answer.ID
	}
	return err
}
