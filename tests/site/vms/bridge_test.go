package vms

import (
	"fmt"
	"strings"
	"testing"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
)

// bridgeOnlyInterface makes eth0 a port of the VMs' bridge, and moves its address there. The argument is the host's
// address in the VMs' subnet.
const bridgeOnlyInterface = `address=$(ip -4 -brief address show eth0 | awk '{print $3}')
ip link add machines type bridge
ip link set eth0 master machines
ip address flush dev eth0
ip address add "$address" dev machines
ip address add "$1" dev machines
ip link set machines up`

// TestHostsWithOneInterface follows the guide on hosts whose heartbeats and VMs share one interface. One host names the
// bridge in interfaces, and the other the subnet.
func TestHostsWithOneInterface(t *testing.T) {
	h := buildLab(t, cluster.Options{Nodes: 3, VMHosts: []string{"n02", "n03"}, Attach: "auto"})
	h.must(kernel(t).Node(t.Context(), h.images, service))
	s := &site{host: h, hosts: h.lab.Nodes()[1:]}
	for i, n := range s.hosts {
		on := &host{T: t, Network: h.Network, name: n.Name, dir: n.Dir}
		on.mustRun("sh", "-ec", bridgeOnlyInterface, "sh", fmt.Sprintf("10.79.0.%d/24", 250+i))
	}
	interfaces := map[string]string{"n01": `["eth0"]`, "n02": `["machines"]`, "n03": `["10.77.0.0/16"]`}
	s.editConfigs(func(n *cluster.Node, text string) string {
		return strings.Replace(text, `["eth0"]`, interfaces[n.Name], 1)
	})
	labtest.Start(t, h.lab)
	h.startVMD("n02", "n03")
	h.rollcall("vc", "create", "mpi", "--count", "2", "--max-per-host", "1", "--kernel", "vmlinuz", "--initrd", "node.img", "--memory", "512M")
	h.awaitCluster("the VMs on both hosts have one view", "mpi", hasViewOf(2))
	for _, n := range s.hosts {
		h.rollcall("--socket", n.Socket(), "check")
	}
}
