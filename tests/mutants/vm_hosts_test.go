package mutants

// vmHostMutants disable the rules with which a host protects the images of disks, and shuts guests down.
var vmHostMutants = []mutant{
	{
		name:    "a kept image goes although a copy of its disk is left",
		patches: []patch{{vmd + "image_keeper.go", "existing[id] ||", "existing[id] && false ||"}},
		check:   vmdTest + "TestKeptImageIsDeletedOnlyOnProof", breaks: "a copy of the disk is retained",
	},
	{
		name:    "a damaged kept image is used",
		patches: []patch{{vmd + "kept_images.go", "err == nil && sum != m.Checksum", "err == nil && sum == \"\""}},
		check:   vmdTest + "TestDamagedKeptImageIsNeverUsed", breaks: "with a damaged copy",
	},
	{
		name:    "a crash during a conversion invalidates the label",
		patches: []patch{{vmd + "disk_label.go", "|| isConverted)", "|| isConverted && false)"}},
		check:   vmdTest + "TestConversionSurvivesACrashBeforeTheLabel", breaks: "from before the conversion",
	},
	{
		name:    "a disk is converted while it is in use",
		patches: []patch{{vmd + "qemu/disk.go", "&unix.Flock_t{Type: unix.F_WRLCK}", "&unix.Flock_t{Type: unix.F_UNLCK}"}},
		check:   vmdTest + "TestDiskInUseIsNotConverted", breaks: "a disk in use was changed",
	},
	{
		name:    "a copy that may run elsewhere gets time to shut down",
		patches: []patch{{vmd + "shutdown.go", "isOnlyCopy := !m.hasStaleToken(p.token)", "isOnlyCopy := true"}},
		check:   vmdTest + "TestGuestShutsDownUnlessItMayRunElsewhere", breaks: "after it has run elsewhere",
	},
	{
		name:    "the guest of a removed VM loses power",
		patches: []patch{{vmd + "shutdown.go", "return rec.shutdownTimeout\n", "return 0\n"}},
		check:   vmdTest + "TestGuestShutsDownUnlessItMayRunElsewhere", breaks: "removed: after 0",
	},
}
