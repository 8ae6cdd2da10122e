package packages

import "strings"

// keepsOneInstallation has a host with the package get what `make install` brings as well, as if that had been there
// before, and be rid of it again: it says what hides what, the node stays in the view, and a service of the site's own
// whose name begins like ours is left alone.
func (h *host) keepsOneInstallation() {
	h.Helper()
	const unit = "systemctl show -P FragmentPath rollcalld"
	h.has("/etc/systemd/system/rollcall-backup.service", "0644", "[Service]\nExecStart=/bin/sleep infinity\n")
	h.does("systemctl daemon-reload; systemctl start rollcall-backup; install -D /dev/null /usr/local/share/man/man1/rollcall-backup.1")
	h.does("cp -r /mnt/local/usr /; systemctl daemon-reload; systemctl restart rollcalld; rollcall wait " + h.name + " alive -t 60s")
	if said := h.does("dpkg -i /mnt/new/rollcall.deb 2>&1"); !strings.Contains(said, " /usr/local/lib/systemd/system/rollcalld.service ") {
		h.Errorf("%s: the package does not say what hides its unit:\n%s", h.name, said)
	}
	if said := h.does("rollcall doctor"); !strings.Contains(said, "/usr/local/lib/systemd/system/rollcalld.service hides /usr/lib/") {
		h.Errorf("%s: neither does doctor:\n%s", h.name, said)
	}
	view := h.view()
	h.does("PREFIX=/usr/local DESTDIR= /mnt/cmd/internal/packaging/install.sh --remove")
	if now := h.does("/usr/bin/rollcall wait " + h.name + " alive -t 60s; " + unit); !strings.HasSuffix(now, "/lib/systemd/system/rollcalld.service\n") || strings.Contains(now, "local") {
		h.Errorf("%s: the service is that of %s", h.name, now)
	}
	if now := h.view(); now != view {
		h.Errorf("%s: that brought another view: %s after %s", h.name, now, view)
	}
	if changed := h.does("dpkg -V rollcall; find /usr/local -name '*rollcall*'; systemctl is-active rollcall-backup; systemctl is-enabled rollcalld"); changed !=
		"/usr/local/share/man/man1/rollcall-backup.1\nactive\nenabled\n" {
		h.Errorf("%s: uninstalled, the host has\n%s", h.name, changed)
	}
}

// waitsInsteadOfRestarting puts things in the daemon's way: it stays up and says what it waits for, as doctor does, and
// goes on when that is mended.
func (h *host) waitsInsteadOfRestarting() {
	h.Helper()
	h.does("cp -p /etc/rollcall/cluster.key /run/key")
	for _, c := range []struct{ cause, says, mend string }{
		{"chown nobody /etc/rollcall/cluster.key", "chown root /etc/rollcall/cluster.key", "chown root /etc/rollcall/cluster.key"},
		{"rm /etc/rollcall/cluster.key; rollcall keygen /etc/rollcall/cluster.key", "which signs the frames of this node's group", "cp -p /run/key /etc/rollcall/cluster.key"},
		{"systemd-run --unit squatter perl -MIO::Socket::INET -e 'IO::Socket::INET->new(Listen => 1, LocalPort => 7746) and sleep'; sleep 1",
			"address already in use", "systemctl stop squatter"},
	} {
		h.does("systemctl stop rollcalld; " + c.cause)
		if said := h.does("rollcall doctor 2>&1 || true"); !strings.Contains(said, "this host cannot run rollcalld") {
			h.Errorf("%s: %s: before the start doctor says\n%s", h.name, c.cause, said)
		}
		h.does("systemctl start rollcalld")
		if said := h.does("systemctl show -P StatusText rollcalld"); !strings.Contains(said, c.says) {
			h.Errorf("%s: %s: the service says %s", h.name, c.cause, said)
		}
		if said := h.does("rollcall doctor 2>&1 || true"); !strings.Contains(said, c.says) {
			h.Errorf("%s: %s: doctor says\n%s", h.name, c.cause, said)
		}
		h.does(c.mend + "; rollcall wait " + h.name + " alive -t 60s")
		if n := h.does("systemctl show -P NRestarts rollcalld"); n != "0\n" {
			h.Errorf("%s: %s: the daemon was started again %s times", h.name, c.cause, n)
		}
	}
	h.does("systemctl stop rollcalld; sed -i 's/^founders.*/founders = \"n1\"/' /etc/rollcall/rollcall.toml; rm -r /var/lib/rollcall")
	h.does("mount --bind /var/lib /var/lib; mount -o remount,bind,ro /var/lib")
	h.does("systemctl start rollcalld; rollcall wait " + h.name + " alive -t 60s; rollcall doctor; umount /var/lib")
}
