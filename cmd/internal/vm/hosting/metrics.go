package hosting

import "rollcall/cmd/internal/daemon/metric"

var (
	vmFrames = metric.Counter("machine_frames_total",
		"Number of frames sent by this host's VMs, by outcome: passed, strange (spoofed), closed or frozen.", "reason")
	vmsGauge = metric.Gauge("machines",
		"Number of VMs, by state and virtual cluster. Reported by each VM's assigned host, or by the cluster leader if the VM has none.",
		"virtual", "state")
	vmsWithoutStandby = metric.Gauge("machines_alone",
		"Number of VMs on this host for which no other host has capacity if this host fails.", "virtual")
	vmsLostData = metric.Gauge("machines_lost_data",
		"Number of VMs on this host that have started without their data, until an operator restores, deletes or dismisses the old disk.", "virtual")
	vmStorage = metric.Gauge("machine_storage_usable",
		"1 if this host can use its image directory and any shared storage for VM disks, and 0 if either hangs, or if the storage is not the one that the other hosts use or has no working locks.")
	vmCPUs = metric.Gauge("machine_cpus_left",
		"Number of CPUs that this host has free for VMs, excluding those reserved for VMs that it would take over.")
	vmMemory = metric.Gauge("machine_memory_left_bytes",
		"Memory that this host has free for VMs, excluding memory reserved for VMs that it would take over.")
)

// emitMetrics reports the VMs that are assigned to this host. The root also reports the VMs that have no host.
func (s *Hosting) emitMetrics(out metric.Scrape) {
	for virtual, counts := range s.CountStates(out.IsRoot) {
		for state, n := range counts {
			out.Emit(vmsGauge, float64(n), virtual, string(state))
		}
	}
	for virtual, n := range s.CountWithoutStandby() {
		out.Emit(vmsWithoutStandby, float64(n), virtual)
	}
	for virtual, n := range s.CountLostData() {
		out.Emit(vmsLostData, float64(n), virtual)
	}
	if problem, known := s.StorageProblem(); known {
		out.Emit(vmStorage, metric.Bool(problem == ""))
	}
	if room := s.Capacity(); room != nil {
		out.Emit(vmCPUs, float64(room.CPUsLeft))
		out.Emit(vmMemory, float64(room.MemoryLeft))
	}
	for reason, n := range s.FrameCounts() {
		out.Emit(vmFrames, float64(n), reason)
	}
}
