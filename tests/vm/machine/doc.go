// Package machine boots small test VMs with Debian 12 kernels, independently of the host's kernel. It needs root, but
// no hardware virtualization, because QEMU emulates the CPU. That is about 20 times slower.
//
//	kernel, err := machine.Fetch(ctx, cache, "6.1")   // The first call downloads the kernel.
//	err = kernel.Initramfs(ctx, image, machine.Files{ // The VMs get these files and busybox.
//		"/bin/rollcalld": "bin/rollcalld",
//	})
//	network, err := machine.NewNetwork("rc-vm") // This creates a bridge in the namespace rc-vm.
//	defer network.Close()                       // Close also kills the VMs.
//	m, err := network.Start(machine.Options{Number: 1, Kernel: kernel, Initramfs: image})
//	out, err := m.Run(ctx, "rollcall", "status") // Run waits until the VM is up.
//
// VM number 1 is named n1 and has the address 10.77.0.1 on eth0. Each VM knows the names of all others. Run may be
// called concurrently, so one command can wait for an event while others act. The VMs and the network are removed when
// the process that created them exits for any reason.
//
// If Options.Disk names an ext4 image, the VM boots the systemd on that image. The image needs no preparation. The
// command server runs there as a service of sysinit.target, and eth0 is already configured.
package machine
