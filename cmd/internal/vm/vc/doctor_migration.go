package vc

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/cli/doctor"
	"rollcall/cmd/internal/config"
	"rollcall/dataplane/plane"
)

// checkMigrationPort checks the port on which rollcall-vmd accepts live migrations, if this host has one.
func checkMigrationPort(c *config.Config) []doctor.Result {
	if len(c.Virtual.Hosts) < 2 || c.Virtual.Driver != config.DriverQEMU {
		return nil
	}
	addrs := rpcAddresses(c)
	if len(addrs) == 0 {
		return nil // Package doctor reports the missing address.
	}
	return []doctor.Result{judgeMigrationPort(&c.Virtual, addrs, isVMDListening(c.ConsoleSocket()))}
}

// rpcAddresses returns the IP addresses at which the daemon accepts RPCs.
func rpcAddresses(c *config.Config) (addrs []netip.Addr) {
	if c.RPC.Addr().IsValid() {
		return []netip.Addr{c.RPC.Addr()}
	}
	rails, _ := plane.LocalEndpoints(command.RailOptions(c))
	for _, rail := range rails {
		if rail.UDP.IsValid() {
			addrs = append(addrs, rail.UDP.Addr())
		}
	}
	return addrs
}

// isVMDListening reports whether rollcall-vmd serves its Unix socket. A user who may not connect gets true.
func isVMDListening(socket string) bool {
	c, err := net.DialTimeout("unix", socket, time.Second)
	if err == nil {
		c.Close()
	}
	return err == nil || errors.Is(err, os.ErrPermission)
}

// judgeMigrationPort checks that the port is free or belongs to rollcall-vmd, and that it is outside the VM network.
func judgeMigrationPort(v *config.Virtual, addrs []netip.Addr, vmdRunning bool) doctor.Result {
	const subject = "migration"
	var all, exposed []string
	for _, addr := range addrs {
		address := netip.AddrPortFrom(addr, uint16(v.Port)).String()
		l, err := net.Listen("tcp", address)
		if err == nil {
			l.Close()
		} else if !vmdRunning || !errors.Is(err, unix.EADDRINUSE) {
			return doctor.Note(subject, "VMs cannot migrate to this host: "+err.Error(),
				fmt.Sprintf("find the process with `ss -lntp 'sport = :%d'` and stop it, or set another port in the [virtual] table", v.Port))
		}
		if all = append(all, address); v.Addresses.Contains(addr) {
			exposed = append(exposed, address)
		}
	}
	if len(exposed) > 0 {
		return doctor.Note(subject, strings.Join(exposed, ", ")+" is in the VM network, so guests can send packets to the migration port",
			"rollcall-vmd closes their connections; to stop the packets too, use a firewall or a separate network for VMs")
	}
	return doctor.OK(subject, "live migrations use TCP "+strings.Join(all, ", ")+", which must be open between the VM hosts")
}
