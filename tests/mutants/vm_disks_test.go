package mutants

// These prefixes name the files and the tests of rollcall-vmd.
const (
	vmd     = "../cmd/internal/vm/vmd/"
	vmdTest = "../cmd/internal/vm/vmd "
)

// diskMutants disable the rules that tie a VM to its newest disk (V5, V6).
var diskMutants = []mutant{
	{
		name:    "a forgotten guest stays on the network",
		patches: []patch{{vmd + "links.go", "if !ok || m.guest == nil ||", "if true || !ok || m.guest == nil ||"}},
		check:   vmdTest + "TestForgottenGuestIsOffTheNetwork", breaks: "still on its bridge",
	},
	{
		name: "a VM leaves its local disk after the grace period",
		patches: []patch{
			{"virtual/grace.go", `keepsLocalDisk := c.Wait == 0`, `keepsLocalDisk := c.Wait < 0`},
			{"internal/placement/grace_period.go", `case isLocal && c.Wait == 0:`, `case isLocal && r.Disk.Serial == 0 && c.Wait == 0:`},
		},
		check: "grace", breaks: "V6", seeds: "60",
	},
	{
		name:    "a VM leaves a local disk that is not recorded yet",
		patches: []patch{{"internal/placement/grace_period.go", "return true\n\tcase isLocal && !n", "return false\n\tcase isLocal && !n"}},
		check:   "sim TestVMWaitsForItsLocalDisk", breaks: "without its disk",
	},
	{
		name:    "a VM from before the records counts as having no disk",
		patches: []patch{{"virtual/records.go", `return r.Identity.Salt == 0`, `return false`}},
		check:   "sim TestVMFromBeforeRecordsWaitsForItsHost", breaks: "without its disk",
	},
	{
		name:    "a disposable VM leaves its disk on a host that is in the view",
		patches: []patch{{"internal/placement/grace_period.go", `return isLocal && (r.Disk.IsLocal() || `, `return isLocal && (`}},
		check:   "sim TestVMWaitsForItsUnavailableHost", breaks: "VMs left their hosts",
	},
	{
		name:    "a VM gives up its disk while no majority of the founders can record that",
		patches: []patch{{"internal/placement/grace_period.go", `case isLocal && !n.HasFounderMajority`, `case false && !n.HasFounderMajority`}},
		check:   "sim TestVMKeepsItsDiskWithoutFounders", breaks: "VMs left their hosts",
	},
	{
		name:    "a started VM claims the capacity of its drained host",
		patches: []patch{{"virtual/grace.go", ` || r.Marks.Has(MarkQueued)`, ` || false && r.Marks.Has(MarkQueued)`}},
		check:   "sim TestVMWaitsForItsUnavailableHost", breaks: "a drained host got one",
	},
	{
		name:    "a move without a host abandons a local disk",
		patches: []patch{{"virtual/migration.go", `if r.IsPortable(c) {`, `if true {`}},
		check:   "../control/virtual TestOnlyAbandonCostsAVMItsDisk", breaks: "after move",
	},
	{
		name:    "the removal of a VM dismisses its loss",
		patches: []patch{{"virtual/records.go", `Lost: run.Lost, `, ``}},
		check:   "../control/virtual TestLossOutlastsItsVM", breaks: "forgotten the loss",
	},
	{
		name:    "lost data expires",
		patches: []patch{{vmd + "retained.go", `case record.Lost != 0:`, `case false:`}},
		check:   vmdTest + "TestDiskExpiresOnlyOnARecord", breaks: "its_data_is_lost",
	},
	{
		name:    "accepting a disk that is missing creates an empty one",
		patches: []patch{{vmd + "disk.go", `return a.spec.ReplaceDisk || !hadOne`, `return a.spec.ReplaceDisk || a.spec.AcceptDisk || !hadOne`}},
		check:   vmdTest + "TestAcceptingCreatesNoDisk", breaks: "want a missing disk",
	},
	{
		name:    "the fence of a VM that is no longer tied ignores the lease",
		patches: []patch{{vmd + "reconcile.go", ` || m.isTied != a.spec.Tied`, ` || !m.isTied && a.spec.Tied`}},
		check:   vmdTest + "TestFenceFollowsWhetherVMIsTied", breaks: "step 3",
	},
	{
		name:    "a delayed adoption revives a deleted VM",
		patches: []patch{{"virtual/adopt.go", "known.Identity == r.Identity", "known.Identity == r.Identity && known.Ended == 0"}},
		check:   "../control/virtual TestAdoptionRevivesNoDeletedVM", breaks: "is back",
	},
	{
		name:    "an empty table is an order to stop",
		patches: []patch{{vmd + "forgotten.go", "return canRecover &&", "return false && canRecover &&"}},
		check:   vmdTest + "TestForgottenGuestContinuesAfterRecovery", breaks: "0 guests run",
	},
	{
		name:    "a recovery takes a VM from a host that may run it",
		patches: []patch{{"virtual/adopt.go", `c.Machines[i].Host != ""`, "false"}},
		check:   "../control/virtual TestAdoptionReplacesOnlyReleasedVMWithOlderDisk", breaks: "taken from a host",
	},
	{
		name:    "a recovery needs no newer disk",
		patches: []patch{{"virtual/adopt.go", "!known.Disk.IsOlderThan(&r.Disk)", "false"}},
		check:   "../control/virtual TestAdoptionReplacesOnlyReleasedVMWithOlderDisk", breaks: "repeating",
	},
	{
		name:    "an earlier table is an order to stop",
		patches: []patch{{vmd + "forgotten.go", "return isFenced &&", "return false && isFenced &&"}},
		check:   vmdTest + "TestGuestOutlastsEarlierTable", breaks: "0 guests run",
	},
	{
		name:    "the host in an earlier table claims the disk immediately",
		patches: []patch{{vmd + "claims.go", "if owner != previous &&", "if false && owner != previous &&"}},
		check:   vmdTest + "TestEarlierTableLeavesSharedDiskToItsOwner", breaks: "the disk is claimed",
	},
	{
		name:    "a new VM ignores the unknown disks of other hosts",
		patches: []patch{{vmd + "forgotten.go", "r != nil && r.Unusable", "r != nil && false"}},
		check:   vmdTest + "TestMarkedVMWaitsForUnknownDiskOnOtherHost", breaks: "want the reason",
	},
	{
		name:    "the abandoning of a disk outlasts a stop",
		patches: []patch{{"virtual/commands.go", "Failure{}, false", "Failure{}, m.Anew"}},
		check:   "sim TestEndOfWaitIsNotRemembered/abandoned_and_stopped", breaks: "without its disk",
	},
	{
		name:    "a wait for the VM's own host counts as a lack of capacity",
		patches: []patch{{"virtual/pick_host.go", "placed.countPinnedStarts(before)", "0"}},
		check:   "../control/virtual TestStartMayWaitForOwnHost", breaks: "does not wait for its host",
	},
	{
		name:    "a file undoes a concurrent command",
		patches: []patch{{"virtual/commands.go", "o.Count != had", "false"}},
		check:   "../control/virtual TestApplyNeverUndoesAConcurrentCommand", breaks: "the apply leaves the VMs",
	},
	{
		name:    "a disk with which no guest has run becomes the newest",
		patches: []patch{{"virtual/records_disks.go", "(d.Ran || ", "(true || "}},
		check:   "../control/virtual TestReportsChangeTheRecord", breaks: "a disk that has not run",
	},
	{
		name:    "a report changes the checksum of a recorded disk",
		patches: []patch{{"virtual/records_disks.go", "cmp.Or(r.Disk.Checksum, next.Checksum)", "cmp.Or(next.Checksum)"}},
		check:   "../control/virtual TestReportsChangeTheRecord", breaks: "another checksum",
	},
	{
		name:    "a missing image counts as a missing disk",
		patches: []patch{{"virtual/records_disks.go", "With(MarkMissing, d.Missing)", "With(MarkMissing, true)"}},
		check:   "../control/virtual TestReportsChangeTheRecord", breaks: "a missing image",
	},
	{
		name:    "a second loss hides the first",
		patches: []patch{{"virtual/records_disks.go", "cmp.Or(r.Lost, serial)", "serial"}},
		check:   "../control/virtual TestReportsChangeTheRecord", breaks: "two losses",
	},
	{
		name:    "an older table rolls data back without a warning",
		patches: []patch{{"virtual/records_disks.go", "d.Serial > r.highest", "false"}},
		check:   "../control/virtual TestReportsChangeTheRecord", breaks: "proof of an older table",
	},
	{
		name:    "a loss shows only if the new host reports it",
		patches: []patch{{"virtual/records_disks.go", "\tr.noteLoss(r.Disk.Serial)\n\tr.Disk.Revision++", "\tr.Disk.Revision++"}},
		check:   "../control/virtual TestLossShowsWithoutAnyReport", breaks: "does not show",
	},
	{
		name:    "a VM returns to a disk that it has left",
		patches: []patch{{"virtual/records_disks.go", "r.Disk.Revision++", ""}},
		check:   "../control/virtual TestLossShowsWithoutAnyReport", breaks: "has left",
	},
	{
		name:    "a VM returns to its previous disk during a restore",
		patches: []patch{{"virtual/records_disks.go", "o.To && !r.isRestoring(m)", "o.To"}},
		check:   "../control/virtual TestDiskIsNotMissingDuringItsRestore", breaks: "previous disk",
	},
	{
		name:    "a label passes to another disk",
		patches: []patch{{vmd + "disk_label.go", "l.DiskID == header.DiskID && ", ""}},
		check:   vmdTest + "TestVMStartsOnlyWithItsNewestDisk", breaks: "the label of another disk",
	},
	{
		name:    "a VM starts with an outdated copy",
		patches: []patch{{vmd + "disk.go", "(newest.Serial, newest.Revision)", "(newest.Serial, 0)"}},
		check:   vmdTest + "TestVMStartsOnlyWithItsNewestDisk", breaks: "an outdated copy",
	},
	{
		name:    "a start leaves the copies of a disk current",
		patches: []patch{{vmd + "disk.go", "newest.Revision+1", "newest.Revision"}},
		check:   vmdTest + "TestVMStartsOnlyWithItsNewestDisk", breaks: "no change",
	},
	{
		name:    "a disk makes way although no new one can be created",
		patches: []patch{{vmd + "disk.go", "noImage == nil &&", "(noImage == nil || true) &&"}},
		check:   vmdTest + "TestVMStartsOnlyWithItsNewestDisk", breaks: "without a usable image",
	},
	{
		name:    "a disk without a label takes its image's present checksum",
		patches: []patch{{vmd + "disk.go", "l.Checksum = newest.Checksum", ""}},
		check:   vmdTest + "TestVMStartsOnlyWithItsNewestDisk", breaks: "no label and a changed image",
	},
	{
		name:    "the checksum omits the backing file of an image",
		patches: []patch{{vmd + "image_check.go", "len(files) < chainMax", "len(files) < 1"}},
		check:   vmdTest + "TestVMStartsOnlyWithItsNewestDisk", breaks: "a changed backing file",
	},
	{
		name:    "a host that has the newest disk creates a blank one",
		patches: []patch{{vmd + "disk.go", "!a.spec.ReplaceDisk && retainedNear", "false && retainedNear"}},
		check:   vmdTest + "TestHostWithNewestDiskCreatesNoBlankOne", breaks: "creates a blank",
	},
	{
		name:    "a disk expires while the newer one is missing",
		patches: []patch{{vmd + "retained.go", " && !r.Unusable", ""}},
		check:   vmdTest + "TestDiskExpiresOnlyOnARecord", breaks: "the_newer_disk_is_missing",
	},
	{
		name:    "a disk with an older label counts as missing",
		patches: []patch{{vmd + "disk_records.go", "fault.Unusable = true", "fault.Missing = true"}},
		check:   vmdTest + "TestOlderDiskOfStoppedVMIsNotMissing", breaks: "reports differ",
	},
	{
		name:    "a stopped VM with an older disk lets its other disks expire",
		patches: []patch{{"virtual/records_disks.go", "cmp.Or(m.Host, m.Disk) == host", "m.Host == host"}},
		check:   "../control/virtual TestOnlyHostOfDiskMarksStoppedVMAsUnusable", breaks: "a report of a",
	},
	{
		name:    "an older table brings a replaced disk back",
		patches: []patch{{vmd + "retained.go", "d.label.Recorded && ", ""}},
		check:   vmdTest + "TestReplacedDiskNeverReturnsByItself", breaks: "the retained disks contain",
	},
	{
		name:    "the clone of a running host stays current",
		patches: []patch{{vmd + "disk_records.go", "true; r.Copied", "true; false"}},
		check:   vmdTest + "TestHostOutdatesCopiesOfItsDisk", breaks: "as new as",
	},
	{
		name:    "a sweep takes an operator's copy",
		patches: []patch{{vmd + "shared_retention.go", " && strings.HasPrefix(name, l.Machine+\".\")", ""}},
		check:   vmdTest + "TestSweepMovesOnlyTheDisksOfVMs", breaks: "an operator's copy",
	},
	{
		name:    "the shared disk of a forgotten VM stays where release 0.6 deletes it",
		patches: []patch{{vmd + "shared_retention.go", "if r == nil || recordNamed", "if true || recordNamed"}},
		check:   vmdTest + "TestSweepMovesOnlyTheDisksOfVMs", breaks: "a forgotten VM",
	},
	{
		name:    "a larger disk outranks the process of a VM",
		patches: []patch{{vmd + "former_dirs.go", "os.Stat(runsIn)", "os.Stat(\"\")"}},
		check:   vmdTest + "TestDirectoryWithProcessOutranksOthers", breaks: "must win",
	},
}
