package kernel

import "rollcall/dataplane/plane"

// The functions in this file are the periodic tasks of the plane.Worker. Once the data plane is open, only that worker
// may use the rails, the forwarders, the set of programs, the attach record and the clock's devices.

// startUpkeep queues a task of the worker, after which the worker plans its next repair.
func (k *Plane) startUpkeep(name string, task func()) {
	k.worker.Start(name, func() {
		task()
		k.planRepair()
	})
}

// planRepair makes the worker call upkeep when an outstanding problem must be checked again.
func (k *Plane) planRepair() {
	k.worker.StartAt(k.nextRepairAt(plane.Now()), "repair", func() {
		k.upkeep()
		k.planRepair()
	})
}

// upkeep runs the checks that are due.
func (k *Plane) upkeep() {
	now := plane.Now()
	k.maintainClock()
	if k.recheckAt != 0 && !now.Before(k.recheckAt) {
		k.refreshRails()
	}
	for _, r := range k.rails {
		r.peers.follow(now)
	}
	k.maintainAttachments(now)
}

// followLinks handles the notifications about interfaces, addresses and filters.
func (k *Plane) followLinks() {
	k.watcher.Clear()
	k.refreshRails()
	k.checkAttachmentsNow()
	for _, r := range k.rails {
		k.checkVethReplies(r)
	}
}

// followNotifications starts the tasks for the notifications that ended the last wait.
func (k *Plane) followNotifications() {
	if k.poller.Has(k.watcher.FD) {
		k.startUpkeep("links", k.followLinks)
	}
	for _, r := range k.rails {
		if k.poller.Has(r.peers.routes.FD) {
			k.worker.Start("routes", k.followRoutes)
		}
	}
}

// startClockUpkeep makes the worker start the clock or adjust it. Until the clock ticks, Wait sends the heartbeats.
func (k *Plane) startClockUpkeep() {
	if k.clock != nil {
		k.worker.Start("clock", k.maintainClock)
	}
}
