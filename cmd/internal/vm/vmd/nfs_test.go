package vmd

import (
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/tests/must"
	"rollcall/view/publish"
)

// TestOnNFS runs two hosts on the kernel's NFS 4.2 server and client, with the default mount options. Each wait is
// shorter than the 30 s for which a client caches the absence of a file. The test reconfigures the kernel's NFS
// server, so TestNFS in tests/vm runs it in a VM.
func TestOnNFS(t *testing.T) {
	must.Suite(t, "guest")
	startNFSServer(t)
	mount1, _ := mountNFS(t, "n1")
	mount2, link2 := mountNFS(t, "n2")
	disks1, disks2 := confirmedPair(t, "n1", mount1, "n2", mount2)
	if disks2.requireDisk("db1.7") == nil {
		t.Fatal("a disk exists before it has been created")
	}
	writeFile(t, disks1.path("db1.7"), "data")
	must.Do(t, disks2.requireDisk("db1.7"))

	n1, n2 := startStorageHost(t, disks1), startStorageHost(t, disks2)
	n1.assign(true, withDisk)
	n1.await("the VM runs", withDisk, isRunning)
	n1.assign(false, withDisk)
	time.Sleep(2 * retryMin) // The host has now looked for a claim, and its client has cached that there is none.
	n1.await("the VM still runs", withDisk, isRunning)
	claimed := time.Now()
	n2.assign(true, withDisk)
	n2.await("the lock holds", withDisk, func(r publish.MachineReport) bool { return strings.Contains(r.Why, "locked") })
	n2.await("the host without a lease has released the claimed disk", withDisk, isRunning)
	t.Logf("the takeover took %v", time.Since(claimed))
	n2.assign(true)
	n2.await("the VM has stopped", withDisk, isReleased)

	link2.Lock()
	n2.checkHungStorage(func() {
		n1.assign(true, withDisk)
		n1.await("the host with working storage runs the VM", withDisk, isRunning)
		link2.Unlock()
	})

	// The server now stops answering all clients, while a VM is running.
	writeFile(t, "/proc/fs/nfsd/threads", "0\n")
	if r := n1.probeStorage(t.Context(), storageProbeTimeout); !strings.Contains(r.Problem, "does not answer") {
		t.Errorf("without the server, the probe reports %+v", r)
	}
	n1.assign(false, withDisk) // The host polls for a claim.
	n1.assign(true, withDisk, withoutDisk)
	n1.await("a VM without a disk starts without the server", withoutDisk, isRunning)
	n1.await("the VM with a disk stays", withDisk, func(r publish.MachineReport) bool { return isRunning(r) && !r.NeedsStorage })
	serveNFS(t)
	if r := n1.probeStorage(t.Context(), storageCallTimeout); r.Problem != "" {
		t.Errorf("after the server has returned: %s", r.Problem)
	}
}

// startNFSServer exports a new file system to the loopback address.
func startNFSServer(t *testing.T) {
	must.Do(t, os.MkdirAll("/export", 0o755))
	must.Do(t, unix.Mount("tmpfs", "/export", "tmpfs", 0, ""))
	must.Do(t, unix.Mount("nfsd", "/proc/fs/nfsd", "nfsd", 0, ""))
	writeFile(t, "/proc/fs/nfsd/nfsv4gracetime", "10\n")
	serveNFS(t)
}

// serveNFS starts the server's threads. It fills the kernel's export caches itself, so the guest needs no rpc.mountd.
func serveNFS(t *testing.T) {
	const flags = 0x2000 | 0x400 | 0x2 // These are NFSEXP_FSID, NFSEXP_NOSUBTREECHECK and NFSEXP_INSECURE_PORT.
	expiry := time.Now().Add(24 * time.Hour).Unix()
	writeFile(t, "/proc/fs/nfsd/versions", "-3 +4\n")
	writeFile(t, "/proc/net/rpc/auth.unix.ip/channel", fmt.Sprintf("nfsd 127.0.0.1 %d hosts\n", expiry))
	writeFile(t, "/proc/net/rpc/nfsd.export/channel", fmt.Sprintf("hosts /export %d %d 65534 65534 0\n", expiry, flags))
	writeFile(t, "/proc/net/rpc/nfsd.fh/channel", fmt.Sprintf("hosts 1 \\x00000000 %d /export\n", expiry))
	writeFile(t, "/proc/fs/nfsd/threads", "4\n")
}

// mountNFS mounts the export as a separate client with the given name. While link is locked, the server gets none of
// that client's requests.
func mountNFS(t *testing.T, name string) (dir string, link *sync.Mutex) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must.Do(t, err)
	dir, link = "/mnt/"+name, new(sync.Mutex)
	go func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			go relayToNFS(client, link)
		}
	}()
	must.Do(t, os.MkdirAll(dir, 0o755))
	mounted := make(chan error)
	go func() {
		runtime.LockOSThread() // The host name identifies the client. The thread that has it ends with this goroutine.
		err := unix.Unshare(unix.CLONE_NEWUTS)
		if err == nil {
			err = unix.Sethostname([]byte(name))
		}
		if err == nil {
			options := fmt.Sprintf("vers=4.2,addr=127.0.0.1,port=%d", l.Addr().(*net.TCPAddr).Port)
			err = unix.Mount("127.0.0.1:/", dir, "nfs4", 0, options)
		}
		mounted <- err
	}()
	must.Do(t, <-mounted)
	return dir, link
}

// relayToNFS connects a client to the NFS server, and holds its requests back while link is locked.
func relayToNFS(client net.Conn, link *sync.Mutex) {
	defer client.Close()
	server, err := net.Dial("tcp", "127.0.0.1:2049")
	if err != nil {
		time.Sleep(time.Second) // Otherwise the client would reconnect in a busy loop.
		return
	}
	defer server.Close()
	go func() {
		_, _ = io.Copy(client, server)
		client.Close()
	}()
	for buffer := make([]byte, 64<<10); err == nil; {
		var n int
		if n, err = client.Read(buffer); err == nil {
			link.Lock()
			_, err = server.Write(buffer[:n])
			link.Unlock()
		}
	}
}
