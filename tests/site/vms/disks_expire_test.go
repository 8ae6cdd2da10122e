package vms

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"rollcall/view/publish"
)

// These tests check that a disk expires only after its VM has run with a newer one (V5).

func TestRestoreThatNeverRanKeepsTheGoodDisk(t *testing.T) {
	s := startWithDB1(t, siteOptions{})
	good := s.running("db1")
	s.order("vc", "create", "old", "--image", "b.img", "--memory", "32M")
	s.require("old1 is recorded", func() bool { return s.describe()["old1"].NewestDisk != nil })
	old := s.running("old1")
	s.apply("name = \"old\"\ncount = 0\n")
	name := s.retainedName(old)
	s.must(os.Remove(s.images + "/b.img"))
	s.loseKeptImages()
	if out, err := s.try("vc", "disks", "restore", name, "--to", "db1"); err == nil || !strings.Contains(out, "b.img is missing") {
		t.Error("a restore is not refused although the disk's image is missing")
	}
	s.must(os.WriteFile(s.images+"/b.img", markerImage(7), 0o644))
	s.order("vc", "disks", "restore", name, "--to", "db1")
	s.require("db1 waits", func() bool { return strings.Contains(s.db1().Why, "has changed") })
	s.retainFor("2s")
	if within(10, func() bool { return s.pathOf(good) == "" }) {
		s.show()
		t.Error("the only usable disk of db1 has expired, although db1 has never run with another disk")
	}
}

func TestBackupWithItsLabelCanBePutBack(t *testing.T) {
	s := startWithDB1(t, siteOptions{expires: true})
	data, backup := s.running("db1"), t.TempDir()
	path := s.pathOf(data)
	s.halt()
	s.shell("mv %s* %s", path, backup)
	s.order("vc", "start", "db1")
	s.decideAfter("is missing", "abandon")
	s.require("the loss shows", func() bool { return s.db1().LostData })
	s.halt()
	s.shell("mv %s/* %s", backup, filepath.Dir(path))
	s.order("vc", "start", "db1")
	time.Sleep(3 * siteRetention)
	s.decideAfter("is older than", "accept")
	if !within(10, func() bool { return s.running("db1") == data }) {
		s.show()
		t.Errorf("db1 refuses the disk that was put back; deleted: %v", s.pathOf(data) == "")
	}
}

func TestOperatorsCopyOnSharedStorageStays(t *testing.T) {
	s := startWithDB1(t, siteOptions{shared: true, expires: true})
	path := s.pathOf(s.running("db1"))
	s.halt()
	backup := filepath.Dir(path) + "/backup1.1.qcow2"
	s.shell("cp -a %s %s; cp -a %[1]s.json %[2]s.json", path, backup)
	s.order("vc", "delete", "db")
	if within(20, func() bool { return len(filesByMarker(s.root)) == 0 }) {
		t.Error("the operator's copy has been deleted")
	}
}

func TestAbandonWithoutAnyImageKeepsTheDisk(t *testing.T) {
	s := startWithDB1(t, siteOptions{})
	data := s.running("db1")
	s.halt()
	s.must(os.Rename(s.images+"/a.img", s.images+"/away"))
	s.loseKeptImages()
	s.order("vc", "start", "db1")
	s.require("db1 waits for its image", func() bool { return strings.Contains(s.db1().Why, "is missing") })
	if out, err := s.try("vc", "disks", "abandon", "db1"); err == nil || !strings.Contains(out, "a.img") {
		t.Error("vc disks abandon was not refused for lack of the image")
	}
	time.Sleep(4 * time.Second)
	s.show()
	s.must(os.Rename(s.images+"/away", s.images+"/a.img"))
	s.require("db1 runs", func() bool { return s.running("db1") != "" })
	if s.running("db1") != data {
		t.Error("vc disks abandon could not start db1, and cost it its intact disk once the image was back")
	}
}

func TestMigrationsWithEditsAndRestores(t *testing.T) {
	s := startWithDB1(t, siteOptions{shared: true, realQEMU: true})
	data := s.running("db1")
	move := func() error {
		_, other := s.homeAndOther()
		_, err := s.try("vc", "move", "db1", other.Name)
		return err
	}
	check := func(what string) {
		s.require(what, func() bool {
			return len(guestsBelow(s.root)) == 1 && s.running("db1") == data && s.db1().State == publish.MachineRuns && !s.db1().Moving
		})
	}
	s.apply("name = \"db\"\nimage = \"b.img\"\ndisk = \"1G\"\n")
	s.must(move())
	check("db1 has moved after an edit")
	s.shell("cd %s; cp b.img a.img", s.images)
	s.must(move())
	check("db1 has moved after its image was replaced")
	done := make(chan error)
	_, other := s.homeAndOther()
	go func() { _, err := s.try("vc", "move", "db1", other.Name); done <- err }()
	time.Sleep(150 * time.Millisecond)
	s.apply("name = \"db\"\ncount = 0\n")
	<-done
	s.retainedName(data)
	s.order("vc", "scale", "db", "1")
	s.require("the new db1 runs", func() bool { return s.running("db1") != "" && s.running("db1") != data })
	name := s.retainedName(data)
	_, _ = s.try("vc", "disks", "restore", name, "--to", "db1")
	check("db1 has its data")
	s.must(move())
	check("db1 has moved after a restore")
	home, _ := s.homeAndOther()
	s.must(s.lab.Kill(home.Name))
	time.Sleep(2 * time.Second)
	check("db1 has failed over")
	s.show()
}
