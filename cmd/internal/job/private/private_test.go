package private

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/tests/must"
)

func address(i int) netip.Addr { return netip.AddrFrom4([4]byte{192, 168, byte(i >> 8), byte(i)}) }

// testOffer returns the offer of the host with the given number, which can use every port and directory.
func testOffer(i int, host string) offer {
	r := report{Keeper: host, Hostname: fmt.Sprint("host", i), Address: address(i), Ports: []uint16{10, 20, 30}, Parents: []int{0, 1}}
	r.PublicKey = keeperKey(host).PublicKey().Bytes()
	return offer{r, host}
}

func testInvitation(anchor int) *invitation {
	return &invitation{Anchor: address(anchor), Ports: []uint16{10, 20, 30}, Parents: []string{"/scratch", "/tmp"}}
}

func TestPlanSuitsAllHostsAndBeginsWithTheWrapper(t *testing.T) {
	offers := []offer{testOffer(1, "a"), testOffer(2, "b"), testOffer(1, "a-ib0")}
	offers[0].Ports, offers[0].Node = []uint16{20, 30}, "cn1"
	offers[1].Ports, offers[1].Parents = []uint16{10, 30}, []int{1}
	offers[2].Ports = nil // The other keeper on its host was testing the ports.
	p, err := newPlan(testInvitation(2), offers)
	must.Do(t, err)
	want := Directory{Path: "/tmp/rollcall-private-" + strings.TrimPrefix(p.Cluster, "job-"), Port: 30, Members: []Member{
		{"host2", []string{"b"}, address(2), "b"}, {"cn1", []string{"host1", "a", "a-ib0"}, address(1), "a"},
	}}
	if diff := cmp.Diff(want, p.Directory, cmp.Comparer(func(a, b netip.Addr) bool { return a == b })); diff != "" {
		t.Error(diff)
	}
	find := p.Finder()
	for host, want := range map[string]*Member{"CN1": &p.Members[1], "host1.example.org": &p.Members[1], "192.168.0.2": &p.Members[0], "c": nil} {
		if got := find(host); got != want {
			t.Errorf("%s is the member %v, want %v", host, got, want)
		}
	}
	other, err := newPlan(testInvitation(2), offers)
	must.Do(t, err)
	if other.Cluster == p.Cluster || string(other.key) == string(p.key) {
		t.Error("two plans have the same name or key")
	}
}

func TestPlanRejectsHostsWithNothingInCommon(t *testing.T) {
	for want, change := range map[string]func(*offer){
		"none of 3 ports is free on b":  func(o *offer) { o.Ports = []uint16{40} },
		"set ROLLCALL_TMPDIR":           func(o *offer) { o.Parents = nil },
		"two hosts have the name host1": func(o *offer) { o.Hostname = "host1" },
		"seal the cluster's key for b":  func(o *offer) { o.PublicKey = nil },
		"no keeper has the address":     func(o *offer) { o.Address = address(3) },
	} {
		offers := []offer{testOffer(1, "a"), testOffer(2, "b")}
		change(&offers[1])
		if _, err := newPlan(testInvitation(2), offers); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

func TestLargestPlanFitsItsLimits(t *testing.T) {
	const longName = 63
	var offers []offer
	for i := range NodesMax {
		o := testOffer(i, fmt.Sprintf("%0*d", longName, i))
		o.Hostname = o.host
		offers = append(offers, o)
	}
	p, err := newPlan(testInvitation(0), offers)
	must.Do(t, err)
	if size := len(encode(p)); size > messageMax {
		t.Errorf("the plan has %d bytes, and the limit is %d", size, messageMax)
	}
	for nodes, want := range map[int][2]int{1: {1, 1}, 48: {1, 48}, 49: {3, 17}, 97: {4, 25}, NodesMax: {32, 32}} {
		groups := (&plan{Directory: Directory{Members: p.Members[:nodes]}}).groups()
		if got := [2]int{len(groups), len(groups[len(groups)-1])}; got != want {
			t.Errorf("%d nodes get the number of groups and the size %v, want %v", nodes, got, want)
		}
	}
}

func newTestHome(t *testing.T, parent, name string) (*Directory, *home) {
	t.Helper()
	d := &Directory{Path: filepath.Join(parent, directoryPrefix+name), Job: name}
	h, err := createHome(d)
	must.Do(t, err)
	t.Cleanup(h.remove)
	return d, h
}

func TestSweepRemovesOnlyAbandonedDirectories(t *testing.T) {
	parent := t.TempDir()
	const id = "0123456789ab" // An ID has four more characters.
	live, _ := newTestHome(t, parent, id+"live")
	_, abandoned := newTestHome(t, parent, id+"dead")
	must.Do(t, abandoned.release())
	must.Do(t, os.Mkdir(filepath.Join(parent, directoryPrefix+id+"next"), 0o700))
	must.Do(t, os.Mkdir(filepath.Join(parent, "other"), 0o700))
	must.Do(t, os.WriteFile(filepath.Join(parent, "other", membersName), nil, 0o600))
	must.Do(t, os.Symlink("other", filepath.Join(parent, directoryPrefix+id+"link")))
	sweep(parent)
	left, _ := filepath.Glob(parent + "/*")
	want := []string{"other", directoryPrefix + id + "link", directoryPrefix + id + "live", directoryPrefix + id + "next"}
	for i := range left {
		left[i] = filepath.Base(left[i])
	}
	if diff := cmp.Diff(want, left); diff != "" {
		t.Error(diff)
	}
	if d, err := Read(live.Socket()); err != nil || d.Job != id+"live" {
		t.Errorf("Read returns %v and %v", d, err)
	}
	if _, err := createHome(live); !os.IsExist(err) {
		t.Errorf("a second keeper got %v for the same directory", err)
	}
}

func TestSweepRemovesOnlyAbandonedHostfiles(t *testing.T) {
	parent, in := t.TempDir(), testInvitation(1)
	in.Parents[0] = parent
	p, err := newPlan(in, []offer{testOffer(1, "a")})
	must.Do(t, err)
	create := func(text string) *os.File {
		f, err := p.CreateHostfile()
		must.Do(t, err)
		t.Cleanup(func() { f.Close() })
		_, err = f.WriteString(text)
		must.Do(t, err)
		return f
	}
	live, unwritten, notes := create("a"), create(""), filepath.Join(parent, directoryPrefix+"notes.txt")
	must.Do(t, unwritten.Close())
	must.Do(t, create("a").Close())
	must.Do(t, os.WriteFile(notes, []byte("a"), 0o600))
	sweep(parent)
	left, _ := filepath.Glob(parent + "/*")
	if diff := cmp.Diff(slices.Sorted(slices.Values([]string{live.Name(), unwritten.Name(), notes})), left); diff != "" {
		t.Error(diff)
	}
}

func TestJanitorRemovesDirectoryOfKilledKeeper(t *testing.T) {
	d, h := newTestHome(t, t.TempDir(), "a b")
	must.Do(t, h.lifeline.Close())
	must.Await(t, time.Minute, "the directory is gone", func() bool { _, err := os.Stat(d.Path); return os.IsNotExist(err) })
}

// TestRetiredDaemonDoesNotStartAgain uses a program that copies its configuration and exits. After its second run, the
// directory is replaced.
func TestRetiredDaemonDoesNotStartAgain(t *testing.T) {
	parent := t.TempDir()
	d := &daemon{program: filepath.Join(parent, daemonName), dir: filepath.Join(parent, "home")}
	must.Do(t, os.WriteFile(d.program, []byte("#!/bin/sh\ncat \"${2#--config=}\" >>../loaded"), 0o700))
	replaceDirectory := func(configuration string) {
		must.Do(t, os.RemoveAll(d.dir))
		must.Do(t, os.Mkdir(d.dir, 0o700))
		must.Do(t, os.WriteFile(filepath.Join(d.dir, configName), []byte(configuration), 0o600))
	}
	replaceDirectory("own ")
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		exits := 0
		d.supervise(ctx, func(error) {
			if exits++; exits == 2 {
				d.retire()
				replaceDirectory("foreign ")
			}
		})
	})
	if loaded, _ := os.ReadFile(filepath.Join(parent, "loaded")); string(loaded) != "own own " {
		t.Errorf("the daemon has loaded %q, want its own configuration twice", loaded)
	}
}

// TestDaemonStartsAgainImmediatelyUnlessItDiesYoung uses a program that exits immediately. Its third run takes a minute.
func TestDaemonStartsAgainImmediatelyUnlessItDiesYoung(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 70*time.Second)
		defer cancel()
		began := time.Now()
		var starts []time.Duration
		(&daemon{program: "/bin/true"}).supervise(ctx, func(error) {
			if starts = append(starts, time.Since(began)); len(starts) == 3 {
				time.Sleep(time.Minute)
			}
		})
		if diff := cmp.Diff([]time.Duration{0, time.Second, 3 * time.Second, 63 * time.Second}, starts); diff != "" {
			t.Error(diff)
		}
	})
}

func TestReadRejectsAnotherUsersDirectory(t *testing.T) {
	must.NeedRoot(t, "the test gives a directory away")
	d, _ := newTestHome(t, t.TempDir(), "taken")
	must.Do(t, os.Chown(d.Path, 1, 1))
	if _, err := Read(d.Socket()); err == nil || !strings.Contains(err.Error(), "belongs to another user") {
		t.Errorf("got %v, want a refusal", err)
	}
}

// TestStartRefusesMoreNodesThanItsDescriptorsAllow uses the hard limit of older distributions.
func TestStartRefusesMoreNodesThanItsDescriptorsAllow(t *testing.T) {
	var limit syscall.Rlimit
	must.Do(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit))
	must.Do(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: 4096, Max: limit.Max}))
	defer syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit)
	const sshMax = 928
	ssh := slices.Repeat([]Carrier{{Hosts: []string{"a"}}}, sshMax+1)
	must.Do(t, checkDescriptors(ssh[:sshMax]))
	must.Do(t, checkDescriptors([]Carrier{{Hosts: make([]string, NodesMax)}}))
	if err := checkDescriptors(ssh); err == nil || !strings.Contains(err.Error(), "needs 4100 open files, and may have only 4096") {
		t.Errorf("got %v, want a refusal", err)
	}
}

func TestKeeperReportsBadInputWithoutQuotingIt(t *testing.T) {
	input, wrapper, err := os.Pipe()
	must.Do(t, err)
	defer input.Close()
	defer wrapper.Close()
	fmt.Fprintln(wrapper, marker+`{"key":"secret`)
	var output strings.Builder
	(&Keeper{Input: input, Output: &output}).Run()
	if r := (report{}); !decode([]byte(output.String()), &r) || r.State != stateFailed || strings.Contains(output.String(), "secret") {
		t.Errorf("the keeper has sent %q", &output)
	}
}

// FuzzReports passes a carrier's output to the wrapper.
func FuzzReports(f *testing.F) {
	valid := testOffer(1, "a").report
	valid.State = stateOffered
	f.Add(append([]byte("Welcome! "), encode(valid)...))
	f.Add([]byte(marker + `{"address":"192.168.0.1","ports":[10],"parents":[7]}`))
	f.Fuzz(func(t *testing.T, line []byte) {
		l := &link{Carrier: Carrier{Hosts: []string{"a"}}, reports: map[string]report{}}
		event{l, line}.apply()
		if p, err := newPlan(testInvitation(1), (&Cluster{links: []*link{l}}).offers()); err == nil && !IsSocket(p.Socket()) {
			t.Errorf("the plan has the socket %s", p.Socket())
		}
	})
}

// TestSweepSparesWhatScriptsMakeOfTheirHostfile derives files from ROLLCALL_JOB_HOSTFILE, as job scripts do. The user's
// next job then starts on the node, once while the first job runs and once after its end.
func TestSweepSparesWhatScriptsMakeOfTheirHostfile(t *testing.T) {
	parent := t.TempDir()
	d, h := newTestHome(t, parent, "0123456789abcdef")
	f, err := d.CreateHostfile()
	must.Do(t, err)
	defer f.Close()
	hostfile, derived := f.Name(), f.Name()+".mpi"
	must.Do(t, os.WriteFile(derived, []byte("a:4\n"), 0o600))
	must.Do(t, os.WriteFile(parent+"/sed", []byte("a slots=4\n"), 0o600))
	must.Do(t, os.Rename(parent+"/sed", hostfile)) // sed -i replaces the locked file.
	expect := func(when string, want ...string) {
		sweep(parent)
		left, _ := filepath.Glob(d.Path + ".*")
		if diff := cmp.Diff(want, left); diff != "" {
			t.Errorf("%s: %s", when, diff)
		}
	}
	expect("while the job runs", hostfile, derived)
	h.remove()
	expect("after the job", derived)
}

// TestSweepSparesCopiesOfDirectory keeps a cluster's events as a user would, with cp -r next to the original.
func TestSweepSparesCopiesOfDirectory(t *testing.T) {
	parent := t.TempDir()
	d, h := newTestHome(t, parent, "0123456789abcdef")
	copies := []string{d.Path + ".saved", filepath.Join(parent, directoryPrefix+"job-4711")}
	for _, path := range copies {
		must.Do(t, os.CopyFS(path, os.DirFS(d.Path)))
	}
	must.Do(t, h.release())
	sweep(parent)
	left, _ := filepath.Glob(parent + "/*")
	if diff := cmp.Diff(copies, left); diff != "" {
		t.Error(diff)
	}
}

func TestStoredVotersAreThoseThatLeadersStillNeed(t *testing.T) {
	const three = `"voters":[{"name":"a"},{"name":"b"},{"name":"c"}]`
	for record, want := range map[string]int{
		``:                                       0,
		`{` + three + `}`:                        0,
		`{` + three + `,"anchor":[{}]}`:          1,
		`{` + three + `,"anchor":[{},{},{},{}]}`: 3,
		`{` + three + `,"anchor":[{}],"settled":true}`: 3,
	} {
		dir := t.TempDir()
		must.Do(t, os.Mkdir(filepath.Join(dir, "state"), 0o700))
		must.Do(t, os.WriteFile(filepath.Join(dir, recordName), []byte(record), 0o600))
		if got := storedVoters(dir); got != want {
			t.Errorf("the record %s has %d stored voters, want %d", record, got, want)
		}
	}
}
