package config

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"rollcall/control/rules"
	"rollcall/control/virtual"
	"rollcall/tests/must"
)

// good is a complete, valid file. Tests change one line of it.
const good = `cluster    = "tofu"
node       = "cn001"
interfaces = ["hsn0"]
profile    = "fast"
founders   = "cn[001-003]"

[[group]]
id    = 0
name  = "rack0"
nodes = "cn[001-064]"
`

func TestDefaults(t *testing.T) {
	c, err := Parse("rollcall.toml", []byte(good), nil)
	must.Do(t, err)
	if c.Interval != 10*time.Millisecond || c.Rounds != 5 || c.Profile != "fast" {
		t.Errorf("profile %s is %v x %d", c.Profile, c.Interval, c.Rounds)
	}
	if c.RPC.Port() != 7746 || c.RPC.Addr().IsValid() {
		t.Errorf("rpc is %v", c.RPC)
	}
	if got := strings.Join(c.Contacts, " "); got != "cn001:7746 cn002:7746 cn003:7746" {
		t.Errorf("contacts are %s", got)
	}
	if !c.Founder() || c.OwnGroup().Name != "rack0" || len(c.OwnGroup().Nodes) != 64 {
		t.Errorf("founder %v, group %+v", c.Founder(), c.OwnGroup())
	}
	if c.FoundWait != 10*time.Second || c.JoinWindow != 250*time.Millisecond || c.Priority != 98 || c.EtherType != 0x88b5 {
		t.Errorf("unexpected defaults: %+v", c)
	}
}

func TestKeysReachTheirFields(t *testing.T) {
	text := `cluster = "tofu"
node = "a"
interfaces = ["v0"]
profile = "safe"
interval = "20ms"
rounds = 7
attach = "tc"
pacer = "kernel"
transport = "udp"
key_file = "/k"
founders = "a"
prefer = "b"
avoid = "a"
contacts = ["b:1", "10.0.0.1:2", "[fd00::1]:3"]
rpc = "10.0.0.9:7000"
socket = "/s"
state_dir = "/st"
pin_dir = "/p"
agent_grace = "3s"
grace_period = "0s"
on_stale = "remove"
quarantine = 4
found_wait = "1s"
join_window = "0s"
log_level = "debug"
ethertype = 0x88b6
port = 7000
dscp = 10
address = "10.0.0.9"
priority = 0
ksoftirqd = "leave"
cpus = "0-1,64"
http = "[fd00::1]:7747"
hooks = "/h"
hook_timeout = "5s"
probes = "off"
probe_dscp = 26
host_check = "off"
check_programs = "/c"
check_paths = ["/home", "/scratch"]
check_interval = "7s"
check_timeout = "8s"
group = [{id = 3, nodes = "a,b", transport = "ether"}]
`
	c, err := Parse("f", []byte(text), nil)
	must.Do(t, err)
	got := fmt.Sprint(c.Node, c.Interfaces, c.Profile, c.Interval, c.Rounds, c.Attach,
		c.Pacer, c.Transport, c.KeyFile, c.Founders, c.Prefer, c.Avoid, c.Contacts, c.RPC,
		c.Socket, c.StateDir, c.PinDir, c.AgentGrace, c.OnStale, c.Quarantine, c.FoundWait,
		c.JoinWindow, c.LogLevel, c.EtherType, c.Port, c.DSCP, c.Addresses, c.Priority,
		c.Ksoftirqd, c.HTTP, c.Hooks, c.HookTimeout, c.GracePeriod, c.CPUs, c.OwnGroup().ID)
	want := fmt.Sprint("a", []string{"v0"}, "custom", 20*time.Millisecond, 7,
		"tc", "kernel", "ether", "/k", []string{"a"}, []string{"b"}, []string{"a"},
		[]string{"b:1", "10.0.0.1:2", "[fd00::1]:3"}, netip.MustParseAddrPort("10.0.0.9:7000"),
		"/s", "/st", "/p", 3*time.Second, "remove", 4, time.Second, time.Duration(0), "debug", 0x88b6, 7000, 10,
		[]netip.Addr{netip.MustParseAddr("10.0.0.9")}, 0, "leave", "[fd00::1]:7747", "/h", 5*time.Second, time.Duration(0), " 0-1,64 ", 3)
	if got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if got, want := fmt.Sprint(c.Degraded), "{off 26 off /c [/home /scratch] 7s 8s}"; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestProblemsNameFileLineAndRemedy(t *testing.T) {
	top := func(line string) string { return line + "\n" + good } // The new key is on line 1.
	swap := func(old, new string) string {
		if !strings.Contains(good, old) {
			t.Fatalf("no %q to replace", old)
		}
		return strings.Replace(good, old, new, 1)
	}
	more := func(table string) string { return good + "\n" + table } // The new table starts on line 12.
	for name, test := range map[string]struct{ text, want string }{
		"unknown key":           {top(`wizard = "10ms"`), `f:1: wizard: unknown key; the keys are cluster, node,`},
		"key in capitals":       {swap("cluster ", "Cluster "), `f:1: Cluster: unknown key`},
		"unknown table":         {more("[wizard]\nx = 1"), `f:12: wizard: unknown key`},
		"unknown group key":     {swap("name  =", "label ="), `f:9: group 0: label: unknown key; the keys are id,`},
		"syntax":                {swap(`"hsn0"]`, `"hsn0"`), `f:4: `},
		"key twice":             {top(`cluster = "miso"`), `f:2: `},
		"wrong type":            {swap(`"fast"`, `5`), `f:4: profile: must be a string in quotes`},
		"wrong type in list":    {swap(`["hsn0"]`, `[1]`), `f:3: interfaces: must be an array of strings`},
		"no list":               {swap(`["hsn0"]`, `"hsn0"`), `f:3: interfaces: must be an array of strings`},
		"empty":                 {swap(`"cn001"`, `""`), `f:2: node: empty; remove the key`},
		"no cluster":            {strings.Replace(good, `cluster    = "tofu"`, "", 1), `f: cluster: missing`},
		"cluster name":          {swap(`"tofu"`, `"Tofu"`), `f:1: cluster: bad name "Tofu"; use 1 to 32 characters from a-z`},
		"cluster name long":     {swap(`"tofu"`, `"`+strings.Repeat("t", 33)+`"`), `f:1: cluster: bad name`},
		"node name":             {swap(`"cn001"`, `"cn/1"`), `f:2: node: bad node name`},
		"node in no group":      {swap(`"cn001"`, `"cn999"`), `f:2: node: cn999 is in no group; add it`},
		"no interface":          {swap(`["hsn0"]`, `[]`), `f:3: interfaces: `},
		"five interfaces":       {swap(`["hsn0"]`, `["a", "b", "c", "d", "e"]`), `f:3: interfaces: 5 interfaces; at most 4`},
		"an interface twice":    {swap(`["hsn0"]`, `["a", "b", "a"]`), `f:3: interfaces: a is listed twice`},
		"too few addresses":     {top(`address = "10.0.0.1,10.1.0.1"`), `f:1: address: 2 addresses for 1 interfaces; give one for each`},
		"interface name":        {swap(`["hsn0"]`, `["a-name-of-16-char"]`), `f:3: interfaces: "a-name-of-16-char" is not a valid interface name`},
		"profile":               {swap(`"fast"`, `"quick"`), `f:4: profile: unknown profile "quick"; use safe, fast or extreme`},
		"rounds low":            {top("rounds = 1"), `f:1: rounds: 1 is out of range; use 4 to 32`},
		"rounds high":           {top("rounds = 33"), `f:1: rounds: 33 is out of range; use 4 to 32`},
		"interval without unit": {top(`interval = "10"`), `f:1: interval: bad duration "10"; write for example 10ms`},
		"interval as integer":   {top("interval = 10"), `f:1: interval: must be a string in quotes`},
		"interval low":          {top(`interval = "199us"`), `f:1: interval: 199µs is out of range; use 200µs to 10s`},
		"interval zero":         {top(`interval = "0s"`), `f:1: interval: 0s is out of range`},
		"interval negative":     {top(`interval = "-1s"`), `f:1: interval: -1s is out of range`},
		"interval fraction":     {top(`interval = "1500001ns"`), `f:1: interval: 1.500001ms is not a whole number of microseconds`},
		"found_wait short": {top(`found_wait = "100ms"`),
			`f:1: found_wait: 100ms is too short for the configured interval and rounds; use at least 120ms`},
		"agent_grace short": {top(`agent_grace = "0s"`), `f:1: agent_grace: 0s is out of range`},
		"join_window long":  {top(`join_window = "11s"`), `f:1: join_window: 11s is out of range`},
		"on_stale":          {top(`on_stale = "reboot"`), `f:1: on_stale: invalid value "reboot"; use one of report, remove`},
		"attach":            {top(`attach = "ebpf"`), `f:1: attach: invalid value "ebpf"; use one of auto, native`},
		"pacer":             {top(`pacer = "cron"`), `f:1: pacer: invalid value "cron"; use one of auto, kernel`},
		"kernel pacer with socket": {top("attach = \"socket\"\npacer = \"kernel\""),
			`f:2: pacer: attach "socket" loads no BPF program, so the kernel cannot send heartbeats; set pacer to "auto"`},
		"transport":              {top(`transport = "tcp"`), `f:1: transport: invalid value "tcp"`},
		"log_level":              {top(`log_level = "loud"`), `f:1: log_level: invalid value`},
		"ethertype of IP":        {top("ethertype = 0x0800"), `f:1: ethertype: 0x0800 is used by IP`},
		"ethertype length":       {top("ethertype = 1500"), `f:1: ethertype: 1500 is out of range`},
		"port":                   {top("port = 65536"), `f:1: port: 65536 is out of range; use 1 to 65535`},
		"dscp":                   {top("dscp = 64"), `f:1: dscp: 64 is out of range`},
		"address":                {top(`address = "10.0.0.1/24"`), `f:1: address: bad address "10.0.0.1/24"; give an address`},
		"priority":               {top("priority = 100"), `f:1: priority: 100 is out of range; use 0 to 99`},
		"relative path":          {top(`state_dir = "state"`), `f:1: state_dir: "state" is not an absolute path`},
		"probes":                 {top(`probes = "no"`), `f:1: probes: invalid value "no"; use one of on, off`},
		"host_check":             {top(`host_check = "no"`), `f:1: host_check: invalid value "no"; use one of on, off`},
		"relative check":         {top(`check_programs = "nhc"`), `f:1: check_programs: "nhc" is not an absolute path`},
		"relative checked path":  {top(`check_paths = ["/a", "b"]`), `f:1: check_paths: "b" is not an absolute path`},
		"checked path twice":     {top(`check_paths = ["/a", "/a"]`), `f:1: check_paths: "/a" is listed twice`},
		"too many checked paths": {top(`check_paths = [` + strings.Repeat(`"/a", `, 9) + `]`), `f:1: check_paths: 9 paths; at most 8`},
		"long socket":            {top(`socket = "/` + strings.Repeat("s", 107) + `"`), `f:1: socket: the path has 108 bytes`},
		"rpc":                    {top(`rpc = "7746"`), `f:1: rpc: bad address "7746"; write HOST:PORT`},
		"http":                   {top(`http = "7747"`), `f:1: http: bad address "7747"; give an IP address of this host and a port`},
		"http name":              {top(`http = "cn001:7747"`), `f:1: http: bad address "cn001:7747"`},
		"http zone":              {top(`http = "[fe80::1%eth0]:7747"`), `f:1: http: bad address`},
		"http is rpc":            {top(`http = ":7746"`), `f:1: http: port 7746 is already used by rpc`},
		"rpc port zero":          {top(`rpc = ":0"`), `f:1: rpc: bad address ":0"`},
		"rpc name":               {top(`rpc = "cn001:7746"`), `f:1: rpc: bad address "cn001"`},
		"contact unknown":        {top(`contacts = ["cn065:7746"]`), `f:1: contacts: cn065:7746 is neither a node of any group nor an IP address`},
		"contact without port":   {top(`contacts = ["cn001"]`), `f:1: contacts: bad address "cn001"`},
		"no founders":            {strings.Replace(good, `founders   = "cn[001-003]"`, "", 1), `f: founders: missing`},
		"founder unknown":        {swap("cn[001-003]", "cn[064-065]"), `f:5: founders: cn065 is in no group`},
		"founders blank":         {swap("cn[001-003]", " "), `f:5: founders: the list contains no node`},
		"nodes blank":            {swap("cn[001-064]", " "), `f:10: group 0: nodes: the list contains no node`},
		"founders bad":           {swap("cn[001-003]", "cn[001-"), `f:5: founders: `},
		"no groups":              {strings.Split(good, "\n[[group]]")[0], `f: group: none; add a [[group]] with id and nodes`},
		"group as table":         {strings.Replace(good, "[[group]]", "[group]", 1), `f:7: group: must be written as [[group]]`},
		"group without id":       {strings.Replace(good, "id    = 0\n", "", 1), `f:7: group: id: missing; give the group an id`},
		"group id":               {swap("id    = 0", "id = 248"), `f:8: group 248: id: 248 is out of range; use 0 to 247`},
		"group without nodes":    {strings.Replace(good, `nodes = "cn[001-064]"`, "", 1), `f:7: group 0: nodes: missing`},
		"hostlist":               {swap("cn[001-064]", "cn[001-064"), `f:10: group 0: nodes: `},
		"hostlist name":          {swap("cn[001-064]", "cn001,c/2"), `f:10: group 0: nodes: `},
		"group too large": {swap("cn[001-064]", "cn[001-257]"),
			`f:10: group 0: nodes: 257 nodes, but at most 256 are allowed; split the group`},
		"group id twice": {more("[[group]]\nid = 0\nnodes = \"x1\""), `f:13: group 0: id: 0 is already the id of another group`},
		"group name twice": {more("[[group]]\nid = 1\nname = \"rack0\"\nnodes = \"x1\""),
			`f:14: group 1: name: "rack0" is already the name of another group`},
		"node in two groups": {more("[[group]]\nid = 1\nnodes = \"cn064\""), `f:14: group 1: nodes: cn064 is already in group 0`},
		"node twice":         {swap(`"cn[001-064]"`, `"cn001,cn002,cn003,cn002"`), `f:10: group 0: nodes: cn002 is listed twice`},
		"group transport":    {more("[[group]]\nid = 1\nnodes = \"x1\"\ntransport = \"x\""), `f:15: group 1: transport: invalid value "x"`},
		"extreme": {strings.Replace(swap("[001-064]", "[001-065]"), "fast", "extreme", 1),
			`f:10: group 0: nodes: 65 nodes, but an interval of 1ms allows at most 64`},
		"below a millisecond": {`interval = "200us"` + "\n" + swap("[001-064]", "[001-013]"),
			`f:11: group 0: nodes: 13 nodes, but an interval of 200µs allows at most 12`},
		"founders in one group": {more("[[group]]\nid = 1\nnodes = \"x1\""),
			`f:5: founders: cn001 and cn002 are both in group 0; choose founders from different groups`},
		"more founders than seats": {strings.Replace(good, "cn[001-003]", "cn[001-008]", 1) + "[[group]]\nid = 1\nnodes = \"x1\"",
			`f:5: founders: 8 nodes, but at most 7 are allowed; each founder takes one of the seats`},
		"founder twice":    {swap("cn[001-003]", "cn001,cn001"), `f:5: founders: cn001 is listed twice`},
		"prefer unknown":   {top(`prefer = "cn[064-065]"`), `f:1: prefer: cn065 is in no group`},
		"avoid bad":        {top(`avoid = "cn[1"`), `f:1: avoid: hostlist: `},
		"avoid and prefer": {top("avoid = \"cn001\"\nprefer = \"cn001\""), `f:1: avoid: cn001 is also in prefer; remove it from one`},
		"long line":        {swap("cn[001-003]", strings.Repeat("c", LineMax)), `f:5: the line has 8`},
		"not UTF-8":        {top("cluster = \"\xff\""), `f:1: `},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := Parse("f", []byte(test.text), nil)
			if err == nil {
				t.Fatal("the file was accepted")
			}
			if !strings.Contains(err.Error(), test.want) {
				t.Errorf("got:\n%v\nwant it to contain:\n%s", err, test.want)
			}
		})
	}
}

func TestAllProblemsAreReportedTogether(t *testing.T) {
	text := strings.Replace(strings.Replace(good, "fast", "quick", 1), "tofu", "TOFU", 1)
	_, err := Parse("f", []byte(text), nil)
	if n := strings.Count(fmt.Sprint(err), "\n") + 1; err == nil || n != 2 {
		t.Errorf("got %d problems, want 2:\n%v", n, err)
	}
	var many strings.Builder
	for i := range 100 {
		fmt.Fprintf(&many, "x%d = 1\n", i)
	}
	_, err = Parse("f", []byte(many.String()+good), nil)
	if n := strings.Count(fmt.Sprint(err), "\n") + 1; err == nil || n != problemsMax+1 || !strings.Contains(err.Error(), "80 more problems") {
		t.Errorf("got %d lines:\n%v", n, err)
	}
}

func TestFlagsOverrideKeys(t *testing.T) {
	c, err := Parse("f", []byte(good), map[string]string{
		"node": "cn002", "interval": "1ms", "interfaces": "v0", "rounds": "9", "contacts": "cn003:1,10.0.0.1:2", "ethertype": "0x88b6",
	})
	must.Do(t, err)
	if c.Node != "cn002" || c.Interval != time.Millisecond || c.Rounds != 9 ||
		c.Interfaces[0] != "v0" || len(c.Contacts) != 2 || c.EtherType != 0x88b6 {
		t.Errorf("got %+v", c)
	}
	for _, test := range []struct{ key, value, want string }{
		{"interval", "5", `--interval: bad duration "5"`},
		{"key_file", "k", `--key-file: "k" is not an absolute path`},
		{"rounds", "x", `--rounds: bad integer "x"`},
		{"wizard", "x", `cannot set unknown key "wizard"`},
	} {
		if _, err := Parse("f", []byte(good), map[string]string{test.key: test.value}); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: got %v, want %s", test.key, err, test.want)
		}
	}
	bad := strings.Replace(good, `"fast"`, `"quick"`, 1)
	if _, err := Parse("f", []byte(bad), map[string]string{"profile": "safe"}); err != nil {
		t.Errorf("a flag does not override a bad value: %v", err)
	}
}

func TestSeveralGroups(t *testing.T) {
	text := strings.Replace(good, "cn[001-003]", "cn001,dn002", 1) + "[[group]]\nid = 7\nnodes = \"dn[001-064]\"\ntransport = \"ether\"\n"
	for node, want := range map[string]struct {
		group     uint16
		transport string
	}{"cn001": {0, "udp"}, "dn064": {7, "ether"}} {
		c, err := Parse("f", []byte(text), map[string]string{"node": node})
		must.Do(t, err)
		if own := c.OwnGroup(); own.ID != want.group || c.Transport != want.transport || c.TransportOf(own) != want.transport {
			t.Errorf("%s: group %d with transport %s", node, own.ID, c.Transport)
		}
	}
}

// TestInventory checks that a file can be read on a host that is not a node of the cluster.
func TestInventory(t *testing.T) {
	path := filepath.Join(t.TempDir(), "rollcall.toml")
	text := strings.Replace(good, `node       = "cn001"`, "", 1)
	must.Do(t, os.WriteFile(path, []byte(text), 0o600))
	if c, err := Inventory(path); err != nil || c.Node != "cn001" {
		t.Errorf("got %+v, %v", c, err)
	}
	group := strings.Index(text, "[[group]]")
	if head, groups, err := Sections(path); err != nil || head != text[:group] || !slices.Equal(groups, []string{text[group:]}) {
		t.Errorf("head %q, groups %q, %v", head, groups, err)
	}
	if err := Check("f", []byte("cluster = 1")); err == nil {
		t.Error("an invalid file was accepted")
	}
}

func TestLoad(t *testing.T) {
	path := filepath.Join(t.TempDir(), "rollcall.toml")
	if _, err := Load(path, nil); err == nil || !strings.Contains(err.Error(), "--config") {
		t.Errorf("missing file: got %v", err)
	}
	must.Do(t, os.WriteFile(path, []byte(good), 0o600))
	if c, err := Load(path, nil); err != nil || c.File != path {
		t.Errorf("got %v, %v", c, err)
	}
	must.Do(t, os.WriteFile(path, []byte(good+strings.Repeat("#", fileMax)), 0o600))
	if _, err := Load(path, nil); err == nil || !strings.Contains(err.Error(), "longer than") {
		t.Errorf("huge file: got %v", err)
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(good))
	f.Add([]byte("group = [{id = 3, nodes = \"a\"}]\n[group.x]\n\"a b\" = '''\nnode = 1\n'''"))
	f.Add([]byte("interval = \"1h\"\nrounds = 99999999999999999999\n[[group]]\n[[group]]\nid = -1"))
	f.Fuzz(func(t *testing.T, text []byte) {
		c, err := Parse("f", text, nil)
		if err != nil {
			if strings.Contains(err.Error(), "<nil>") || strings.Contains(err.Error(), "%!") {
				t.Errorf("garbled: %v", err)
			}
			return
		}
		if g := c.OwnGroup(); g == nil || len(g.Nodes) > GroupNodesMax || c.Interval < time.Millisecond || c.Rounds < 2 || c.Rounds > 32 ||
			len(c.Founders) == 0 || len(c.Contacts) == 0 || c.RPC.Port() == 0 || len(c.Interfaces) == 0 || len(c.Interfaces) > rules.RailsMax {
			t.Errorf("accepted an invalid configuration: %+v", c)
		}
	})
}

// TestDefaultsAreShown checks that passing each displayed default as a flag changes nothing.
func TestDefaultsAreShown(t *testing.T) {
	c, shown := defaults(), 0
	for i := range Keys {
		if d := Keys[i].Default(); d != "" {
			shown++
			if err := Keys[i].set(c, d); err != nil {
				t.Errorf("%s: default %q: %v", Keys[i].Name, d, err)
			}
		}
	}
	if want := defaults(); shown == 0 || !reflect.DeepEqual(c, want) {
		t.Errorf("%d defaults give\n%+v, want\n%+v", shown, c, want)
	}
}

// TestNodeNamesMatchInventory checks that keys may spell a node's name differently from the inventory if the match is
// unambiguous, and that the inventory's spelling is used.
func TestNodeNamesMatchInventory(t *testing.T) {
	for inventory, nodes := range map[string][]string{
		"cn[001-003]":                     {"cn001", "cn002", "cn003"},
		"CN[001-003]":                     {"CN001", "CN002", "CN003"},
		"cn[001-003].rack.example,cn0010": {"cn001.rack.example", "cn002.rack.example", "cn003.rack.example"},
	} {
		for _, form := range []string{"cn%", "Cn%.rack", "CN%.Rack.Example"} {
			named := func(number string) string { return strings.ReplaceAll(form, "%", number) }
			text := strings.NewReplacer(
				`"cn001"`, `"`+named("001")+`"`, `"cn[001-003]"`, `"`+named("[001-003]")+`"`, `"cn[001-064]"`, `"`+inventory+`"`).
				Replace(good)
			text = "prefer = \"" + named("002") + "\"\navoid = \"" + named("003") + "\"\ncontacts = [\"" + named("001") + ":7746\"]\n" + text
			c, err := Parse("f", []byte(text), nil)
			if err != nil {
				t.Errorf("%s in %s: %v", form, inventory, err)
				continue
			}
			if c.Node != nodes[0] || !slices.Equal(c.Founders, nodes) || !c.Founder() ||
				!slices.Equal(c.Prefer, nodes[1:2]) || !slices.Equal(c.Avoid, nodes[2:]) {
				t.Errorf("%s in %s: node %s, founders %v, prefer %v, avoid %v", form, inventory, c.Node, c.Founders, c.Prefer, c.Avoid)
			}
		}
	}
}

// TestHostNameMatchesInventory checks that the host name selects a node in the same way.
func TestHostNameMatchesInventory(t *testing.T) {
	host, err := os.Hostname()
	if err != nil {
		t.Skip(err)
	}
	short, _, _ := strings.Cut(host, ".")
	for inventory, want := range map[string]string{
		short:                   short,
		strings.ToUpper(short):  strings.ToUpper(short),
		short + ".some.example": short + ".some.example",
		short + ".a.example," + short + ".b.example": "",
	} {
		text := strings.Replace(strings.Replace(good, "node       = \"cn001\"\n", "", 1), `"cn[001-064]"`, `"cn[001-003],`+inventory+`"`, 1)
		c, err := Parse("f", []byte(text), nil)
		if want == "" {
			if err == nil || !strings.Contains(err.Error(), short+" is in no group") {
				t.Errorf("%s: node %s, %v", inventory, c.Node, err)
			}
		} else if err != nil || c.Node != want {
			t.Errorf("%s: node %s, %v", inventory, c.Node, err)
		}
	}
}

// TestUnknownNodeSuggestsSimilarName checks that the error for an unknown node suggests the closest name.
func TestUnknownNodeSuggestsSimilarName(t *testing.T) {
	for was, now := range map[string]string{`"cn001"`: `"cn1"`, `"cn[001-003]"`: `"cn[1-3]"`} {
		_, err := Parse("f", []byte(strings.Replace(good, was, now, 1)), nil)
		if err == nil || !strings.Contains(err.Error(), `did you mean "cn001"?`) {
			t.Errorf("%s: %v", now, err)
		}
	}
}

// TestSharedFileMustNotSetNode checks that a file that sets node is rejected on another node's host. It is accepted if
// the host name matches no node, if a flag sets the name, or if the daemon has its own socket.
func TestSharedFileMustNotSetNode(t *testing.T) {
	host, err := os.Hostname()
	if err != nil {
		t.Skip(err)
	}
	host, _, _ = strings.Cut(host, ".")
	text := strings.Replace(good, `"cn[001-064]"`, `"cn[001-064],`+host+`"`, 1)
	for name, test := range map[string]struct {
		text  string
		flags map[string]string
		wrong bool
	}{
		"on another node's host":    {text: text, wrong: true},
		"on its host":               {text: strings.Replace(text, `"cn001"`, `"`+host+`"`, 1)},
		"on its host, with domain":  {text: strings.Replace(text, `"cn001"`, `"`+strings.ToUpper(host)+`.some.example"`, 1)},
		"on a host of another name": {text: good},
		"by a flag":                 {text: text, flags: map[string]string{"node": "cn001"}},
		"several daemons on a host": {text: "socket = \"/run/second\"\n" + text},
	} {
		_, err := Parse("f", []byte(test.text), test.flags)
		reported := err != nil && strings.Contains(err.Error(), "f:2: node: this host is named "+host+", but would run as")
		if reported != test.wrong || err != nil && !reported {
			t.Errorf("%s: %v", name, err)
		}
		if err := Check("f", []byte(test.text)); test.flags == nil && (err != nil) != test.wrong {
			t.Errorf("%s, for the cluster: %v", name, err)
		}
	}
}

// TestUnknownKeySuggests checks that the error for an unknown key suggests the closest key, or lists all keys if none
// is close.
func TestUnknownKeySuggests(t *testing.T) {
	top := func(line string) string { return line + "\n" + good }
	in := func(line string) string { return good + line + "\n" }
	for _, c := range []struct{ text, ends string }{
		{top(`intervall = "10ms"`), `f:1: intervall: unknown key: did you mean "interval"?`},
		{top(`inteval = "10ms"`), `did you mean "interval"?`},
		{top(`rouns = 5`), `did you mean "rounds"?`},
		{top(`prot = 7`), `did you mean "port"?`},
		{top(`Key-File = "/k"`), `did you mean "key_file"?`},
		{top(`founder = "cn001"`), `did you mean "founders"?`},
		{top(`agent_graze = "1s"`), `did you mean "agent_grace"?`},
		{strings.Replace(good, "[[group]]", "[[groups]]", 1), `did you mean "group"?`},
		{top(`wizard = 1`), `priority, [virtual] and [[group]]`},
		{top(`x = 1`), `priority, [virtual] and [[group]]`},
		{top(strings.Repeat("interval", 9) + ` = 1`), `priority, [virtual] and [[group]]`},
		{in(`node = "cn001"`), `f:11: group 0: node: unknown key: did you mean "nodes"?`},
		{in(`http = ":7747"`), `f:11: group 0: http: unknown key here; move the line above the first [[group]] and [virtual]`},
		{in(`trasnport = "udp"`), `did you mean "transport"?`},
		{in(`label = "x"`), `f:11: group 0: label: unknown key; the keys are …, transport`},
	} {
		_, err := Parse("f", []byte(c.text), nil)
		if err == nil {
			t.Errorf("accepted, want the error %s", c.ends)
			continue
		}
		first, _, _ := strings.Cut(c.ends, "…")
		_, last, listed := strings.Cut(c.ends, "…")
		if !listed {
			first, last = "", c.ends
		}
		found := false
		for line := range strings.SplitSeq(err.Error(), "\n") {
			found = found || strings.HasPrefix(line, first) && strings.HasSuffix(line, last)
		}
		if !found {
			t.Errorf("got:\n%v\nwant a line: %s", err, c.ends)
		}
	}
	_, err := Parse("f", []byte(good), map[string]string{"roundz": "9"})
	if err == nil || !strings.HasSuffix(err.Error(), `cannot set unknown key "roundz": did you mean "rounds"?`) {
		t.Errorf("unknown flag: %v", err)
	}
}

const small = `cluster = "c"
interfaces = ["eth0"]
founders = "n1"
[[group]]
id = 0
nodes = "n[1-4]"
`

func TestVirtual(t *testing.T) {
	as := map[string]string{"node": "n1"}
	c, err := Parse("f", []byte(small+`
[virtual]
hosts     = "n[1-2]"
bridge    = "br0"
addresses = "10.78.0.0/16"
reserved  = "10.78.0.1 - 10.78.0.20, 10.78.1.0/24,10.78.2.7,"
gateway   = "10.78.255.254"
nameservers = "10.1.1.1, 10.1.1.2"
cpus      = 14
memory    = "48G"
disks     = "/srv/machines"
consoles  = "vmadmins"
balance   = "10m"
`), as)
	must.Do(t, err)
	want := Virtual{
		Hosts: []string{"n1", "n2"}, Bridge: "br0", Addresses: netip.MustParsePrefix("10.78.0.0/16"),
		Reserved:    []virtual.Span{addresses("10.78.0.1", "10.78.0.20"), addresses("10.78.1.0", "10.78.1.255"), addresses("10.78.2.7", "10.78.2.7")},
		Gateway:     netip.MustParseAddr("10.78.255.254"),
		Nameservers: []netip.Addr{netip.MustParseAddr("10.1.1.1"), netip.MustParseAddr("10.1.1.2")}, CPUs: 14, Memory: 48 << 30,
		Images: "/var/lib/rollcall-images", Dir: "/var/lib/rollcall-vmd",
		Disks: "/srv/machines", Driver: DriverQEMU, Consoles: "vmadmins", Port: 7748,
		Balance: 10 * time.Minute, ShutdownTimeout: time.Minute,
	}
	if diff := cmp.Diff(want, c.Virtual, cmpopts.IgnoreUnexported(Virtual{}), cmpopts.EquateComparable(netip.Addr{}, netip.Prefix{})); diff != "" {
		t.Error(diff)
	}
	if !c.VirtualHost() {
		t.Error("n1 is in hosts, but VirtualHost returns false")
	}
	if c, err = Parse("f", []byte(small), as); err != nil || c.VirtualHost() {
		t.Errorf("without [virtual], want no error and no VM host; got error %v", err)
	}

	for text, reported := range map[string]string{
		"[virtual]":                                                 "f:7: virtual: hosts: missing",
		"[virtual]\nhosts = 1":                                      "f:8: virtual: hosts: must be a string",
		"[virtual]\nbrigde = \"br0\"":                               "f:8: virtual: brigde: unknown key",
		"[virtual]\naddresses = \"10.78.0.1/16\"":                   "f:8: virtual: addresses: bad network",
		"[virtual]\naddresses = \"10.78.0.0/30\"":                   "f:8: virtual: addresses: bad network",
		"[virtual]\nmemory = \"much\"":                              "f:8: virtual: memory: bad size",
		host + "hosts = \"n9\"":                                     "f:7: virtual: n9 is in no group",
		host + "hosts = \"n1\"\ngateway = \"10.0.0.1\"":             "f:13: virtual: gateway: 10.0.0.1 is not in",
		host + "reserved = \"10.78.0.9-10.78.0.1\"":                 "f:12: virtual: reserved: bad addresses \"10.78.0.9-10.78.0.1\"",
		host + "nameservers = \"dns1\"":                             "f:12: virtual: nameservers: bad address \"dns1\"",
		host + "reserved = \"fd00::1\"":                             "f:12: virtual: reserved: bad addresses",
		host + "hosts = \"n1\"\nreserved = \"10.78.0.9-10.78.1.1\"": "f:13: virtual: reserved: 10.78.0.9-10.78.1.1 is not in 10.78.0.0/24",
		host + "hosts = \"n1\"\nimages = \"here\"":                  "f:13: virtual: images: \"here\" is not an absolute path",
		host + "hosts = \"n1\"\ndisks = \"here\"":                   "f:13: virtual: disks: \"here\" is not an absolute path",
		host + "hosts = \"n1\"\ndriver = \"xen\"":                   "f:13: virtual: driver: invalid value \"xen\"; use one of qemu, libvirt",
		"[[virtual]]":                                               "f:7: virtual: must be written as [virtual]",
	} {
		if _, err := Parse("f", []byte(small+text), as); err == nil || !strings.Contains(err.Error(), reported) {
			t.Errorf("%s\ngives %v\nwant %s", text, err, reported)
		}
	}
}

func addresses(first, last string) virtual.Span {
	return virtual.Span{First: netip.MustParseAddr(first), Last: netip.MustParseAddr(last)}
}

const host = `[virtual]
bridge = "br0"
addresses = "10.78.0.0/24"
cpus = 1
memory = "1G"
`

func TestParseSize(t *testing.T) {
	for text, want := range map[string]uint64{
		"0": 0, "512": 512, "4k": 4 << 10, "512M": 512 << 20, "2G": 2 << 30, "2GB": 2 << 30, "2GiB": 2 << 30, "2 GiB": 2 << 30, "1T": 1 << 40,
	} {
		if got, err := ParseSize(text); got != want || err != nil {
			t.Errorf("%q is %d, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "G", "2X", "2GG", "-1", "2.5G", "16777216T", "99999999999999999999", "2G2", "2Bi"} {
		if n, err := ParseSize(text); err == nil {
			t.Errorf("%q was accepted as %d", text, n)
		}
	}
}

func TestNewGroupKeepsSpreadFoundersValid(t *testing.T) {
	text := "cluster = \"site\"\ninterfaces = [\"eth0\"]\nnode = \"a1\"\nfounders = \"a[1-2],b[1-2],c1\"\n"
	for id, rack := range "abcd" {
		text += fmt.Sprintf("[[group]]\nid = %d\nnodes = \"%c[1-4]\"\n", id, rack)
	}
	if _, err := Parse("f", []byte(text), nil); err != nil {
		t.Error(err)
	}
}
