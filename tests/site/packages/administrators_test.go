package packages

import "strings"

// checkTwoInstallations adds the files of "make install" to a host that has the package, and then removes them. The
// package and doctor must warn that one unit hides the other. The node must stay in the view, and an unrelated service
// whose name starts with "rollcall" must not be touched.
func (h *host) checkTwoInstallations() {
	h.Helper()
	const unit = "systemctl show -P FragmentPath rollcalld"
	h.writeFile("/etc/systemd/system/rollcall-backup.service", "0644", "[Service]\nExecStart=/bin/sleep infinity\n")
	h.run("systemctl daemon-reload; systemctl start rollcall-backup; install -D /dev/null /usr/local/share/man/man1/rollcall-backup.1")
	h.run("cp -r /mnt/local/usr /; systemctl daemon-reload; systemctl restart rollcalld; rollcall wait " + h.name + " alive -t 60s")
	if output := h.run("dpkg -i /mnt/new/rollcall.deb 2>&1"); !strings.Contains(output, " /usr/local/lib/systemd/system/rollcalld.service ") {
		h.Errorf("%s: the package does not warn that its unit is hidden:\n%s", h.name, output)
	}
	if output := h.run("rollcall doctor"); !strings.Contains(output, "/usr/local/lib/systemd/system/rollcalld.service hides /usr/lib/") {
		h.Errorf("%s: doctor does not warn that the package's unit is hidden:\n%s", h.name, output)
	}
	view := h.view()
	h.run("PREFIX=/usr/local DESTDIR= /mnt/cmd/internal/packaging/install.sh --remove")
	used := h.run("/usr/bin/rollcall wait " + h.name + " alive -t 60s; " + unit)
	if !strings.HasSuffix(used, "/lib/systemd/system/rollcalld.service\n") || strings.Contains(used, "local") {
		h.Errorf("%s: the service uses the wrong unit file: %s", h.name, used)
	}
	if now := h.view(); now != view {
		h.Errorf("%s: uninstalling changed the view to %s from %s", h.name, now, view)
	}
	changed := h.run("dpkg -V rollcall; find /usr/local -name '*rollcall*'; systemctl is-active rollcall-backup; systemctl is-enabled rollcalld")
	if changed != "/usr/local/share/man/man1/rollcall-backup.1\nactive\nenabled\n" {
		h.Errorf("%s: unexpected state after uninstalling:\n%s", h.name, changed)
	}
}

// occupyPort is a script that starts the unit squatter, and waits until that listens on the daemon's TCP port. It needs
// SO_REUSEADDR, because connections of the stopped daemon may linger.
const occupyPort = `systemd-run --unit squatter perl -MIO::Socket::INET \
	-e 'IO::Socket::INET->new(Listen => 1, ReuseAddr => 1, LocalPort => 7746) and sleep'
timeout 60 sh -c 'until ss -Hltn sport = 7746 | grep -q .; do sleep 0.1; done'`

// checkWaitsInsteadOfRestarting prevents the daemon from starting in several ways. The daemon must keep running, both
// it and doctor must report the problem, and it must continue when the problem is fixed.
func (h *host) checkWaitsInsteadOfRestarting() {
	h.Helper()
	h.run("cp -p /etc/rollcall/cluster.key /run/key")
	for _, c := range []struct{ cause, message, fix string }{
		{"chown nobody /etc/rollcall/cluster.key", "chown root /etc/rollcall/cluster.key", "chown root /etc/rollcall/cluster.key"},
		{"rm /etc/rollcall/cluster.key; rollcall keygen /etc/rollcall/cluster.key",
			"which signs the frames of this node's group", "cp -p /run/key /etc/rollcall/cluster.key"},
		{"systemctl stop rollcall-ports; " + occupyPort, "address already in use", "systemctl stop squatter"},
	} {
		h.run("systemctl stop rollcalld; " + c.cause)
		if output := h.run("rollcall doctor 2>&1 || true"); !strings.Contains(output, "this host cannot run rollcalld") {
			h.Errorf("%s: %s: unexpected output of doctor before the start:\n%s", h.name, c.cause, output)
		}
		h.run("systemctl start rollcalld")
		if output := h.run("systemctl show -P StatusText rollcalld"); !strings.Contains(output, c.message) {
			h.Errorf("%s: %s: unexpected service status: %s", h.name, c.cause, output)
		}
		if output := h.run("rollcall doctor 2>&1 || true"); !strings.Contains(output, c.message) {
			h.Errorf("%s: %s: unexpected output of doctor:\n%s", h.name, c.cause, output)
		}
		h.run(c.fix + "; rollcall wait " + h.name + " alive -t 60s")
		if n := h.run("systemctl show -P NRestarts rollcalld"); n != "0\n" {
			h.Errorf("%s: %s: the daemon was restarted %s times", h.name, c.cause, n)
		}
	}
	h.checkPortsAreReserved()
	h.run("systemctl stop rollcalld; sed -i 's/^founders.*/founders = \"n1\"/' /etc/rollcall/rollcall.toml; rm -r /var/lib/rollcall")
	h.run("mount --bind /var/lib /var/lib; mount -o remount,bind,ro /var/lib")
	h.run("systemctl start rollcalld; rollcall wait " + h.name + " alive -t 60s; rollcall doctor; umount /var/lib")
}

// checkPortsAreReserved starts with a daemon whose ports are not reserved, as those of a release are. The restart of an
// upgrade must reserve them, so that no user can take them while the daemon is stopped.
func (h *host) checkPortsAreReserved() {
	h.Helper()
	h.run("systemctl try-restart rollcalld; systemctl stop rollcalld")
	out := h.run(`setpriv --reuid 65534 --regid 65534 --clear-groups perl -MIO::Socket::INET -e 'for (qw(tcp udp)) {
		print IO::Socket::INET->new(Proto => $_, LocalPort => 7746, ReuseAddr => 1, ReusePort => 1) ? "bound\n" : "$!\n" }'`)
	if out != strings.Repeat("Address already in use\n", 2) {
		h.Errorf("%s: a user who binds the daemon's ports gets: %s", h.name, out)
	}
	h.run("rollcall doctor")
}

// checkPrivilegedPorts checks that the unit lets the daemon use ports that ordinary users cannot occupy.
func (h *host) checkPrivilegedPorts() {
	h.Helper()
	h.run(`sed -i '1i port = 746\nrpc = ":746"' /etc/rollcall/rollcall.toml`)
	h.run("systemctl stop rollcall-ports; systemctl restart rollcalld")
	if sockets := h.run("ss -Hltun 'sport = 746'"); !strings.Contains(sockets, "tcp") {
		h.Errorf("%s: the daemon does not listen on port 746: %s", h.name, h.run("systemctl show -P StatusText rollcalld"))
	}
	if sockets := h.run("ss -Hlun"); !strings.Contains(sockets, "0.0.0.0:746 ") || strings.Contains(sockets, ":7746 ") {
		h.Errorf("%s: the reservation has not moved to port 746:\n%s", h.name, sockets)
	}
}
