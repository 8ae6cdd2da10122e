package e2e

import (
	"context"
	"flag"
	"io"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/control/rules"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/netlab"
)

var lossyCrashes = flag.Int("lossy-crashes", 6, "least `number` of crashes in TestLostDatagramsDelayEpochLittle")

// counters returns one counter of each named node from its metrics.
func (r *rig) counters(metric, result string, names []string) map[string]int {
	r.Helper()
	sample, counts := regexp.MustCompile(`(?m)^rollcall_`+metric+`\{.*result="`+result+`"\} (\d+)$`), map[string]int{}
	for _, name := range names {
		dial := func(context.Context, string, string) (net.Conn, error) {
			return net.Dial("unix", r.named(name).Socket())
		}
		client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}, Timeout: time.Minute}
		response, err := client.Get("http://rollcall/metrics")
		r.must(err)
		text, err := io.ReadAll(response.Body)
		response.Body.Close()
		r.must(err)
		found := sample.FindSubmatch(text)
		if found == nil {
			r.Fatalf("the metrics of %s lack %s", name, sample)
		}
		counts[name], _ = strconv.Atoi(string(found[1])) // The pattern admits only digits.
	}
	return counts
}

// loseDatagrams makes the links to the named nodes lose some thousandths of the datagrams, and no other packets.
func (r *rig) loseDatagrams(thousandths uint64, names ...string) {
	r.must(r.Network().Change(func(l *netlab.Link) { l.DatagramLoss = thousandths }, names...))
}

// crashAndCount crashes a node and reboots it. It returns the removal, and by how much a counter of each survivor grew
// during the removal.
func (r *rig) crashAndCount(victim, metric, result string) (*cluster.Removal, map[string]int) {
	r.waitForSeats()
	before := r.counters(metric, result, r.without(victim))
	fault, err := r.Crash(victim)
	r.must(err)
	removal := r.removed(fault, victim)
	grown := r.counters(metric, result, r.without(victim))
	for name := range grown {
		grown[name] -= before[name]
	}
	r.reboot(victim)
	return removal, grown
}

// lastFollower returns the last node of a group that does not lead it.
func (r *rig) lastFollower(group []string) string {
	followers := cluster.Without(group, r.status(group[0]).Leader)
	return followers[len(followers)-1]
}

// pathsConfirmedWithin is the time in which a daemon confirms its paths after a change. No event or counter shows that.
// The daemon sends a hello with its next snapshot, and repeats a lost hello after a second.
const pathsConfirmedWithin = 2 * time.Second

// TestEpochsTravelInDatagrams checks that an epoch reaches every node in a datagram, except for a node that receives
// none. That node must get the epoch by RPC without asking for it.
func TestEpochsTravelInDatagrams(t *testing.T) {
	for name, o := range map[string]cluster.Options{
		"two rails with IPv6":  {Rails: 2, IPv6: true},
		"Ethernet and sockets": {EtherOf: []int{1}, Attach: "tc", AttachOf: map[string]string{"n02": "socket", "n06": "socket"}},
	} {
		t.Run(name, retryOnStall(func(t T) {
			o.Groups, o.PerGroup, o.Interval, o.NoQuarantine = 2, 4, 100*time.Millisecond, true
			r := build(t, o)
			const deaf = "n04"
			r.loseDatagrams(netlab.TotalLoss, deaf)
			r.startAll()
			victim := r.lastFollower(r.Groups()[1])
			r.waitForSeats()
			time.Sleep(pathsConfirmedWithin)
			root := r.agreed(r.Names()...).Leader
			_, taken := r.crashAndCount(victim, "datagrams_total", "taken")
			got, want := map[string]bool{}, map[string]bool{}
			for name, epochs := range taken {
				got[name] = epochs > 0
				want[name] = name != deaf && name != root
			}
			if diff := cmp.Diff(want, got); diff != "" {
				t.Fatalf("nodes that took an epoch from a datagram (-want +got):\n%s", diff)
			}
			if _, sent := r.crashAndCount(victim, "calls_total", "sent"); sent[deaf] > 0 {
				t.Errorf("%s receives no datagrams, and sent %d messages to get an epoch", deaf, sent[deaf])
			}
		}))
	}
}

// TestLostDatagramsDelayEpochLittle loses a fifth of the datagrams at the default interval. The last survivor must have
// each epoch within three intervals of its decision.
func TestLostDatagramsDelayEpochLittle(t *testing.T) {
	retryOnStall(testLostDatagramsDelayEpochLittle)(t)
}

func testLostDatagramsDelayEpochLittle(t T) {
	const interval = 100 * time.Millisecond
	r := startCluster(t, cluster.Options{Groups: 4, PerGroup: 4, Interval: interval, NoQuarantine: true})
	victim := r.lastFollower(r.Groups()[3])
	var delays []time.Duration
	for hasAsked := false; len(delays) < *lossyCrashes || !hasAsked; hasAsked = slices.Max(delays) > interval/2 {
		if len(delays) > *lossyCrashes+30 {
			t.Fatalf("no node had to ask for an epoch, so the test has lost no datagram")
		}
		r.loseDatagrams(netlab.TotalLoss/5, r.Names()...)
		removal, _ := r.crashAndCount(victim, "datagrams_total", "taken")
		delays = append(delays, removal.Last().At.Since(rules.Time(removal.Epoch.CommitNS)).Round(time.Millisecond))
	}
	slices.Sort(delays)
	if t.Logf("the last survivor had the epochs after %v", delays); slices.Max(delays) > 3*interval {
		t.Errorf("an epoch took more than three intervals")
	}
}
