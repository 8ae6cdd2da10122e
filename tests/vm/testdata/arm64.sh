# Runs the nodes n1 to n3 in network namespaces of an arm64 guest, with busybox alone. Each step must succeed.
set -eux
trap '[ $? = 0 ] || tail /run/n?/log' EXIT
on() { n=$1; shift; ROLLCALL_SOCKET=/run/n$n/sock ROLLCALL_CONFIG=/run/n$n/conf nsenter -n/run/n$n/net "$@"; }
daemon() { on $1 rollcall -o json status | sed -n 's/.*"pid": *\([0-9]*\).*/\1/p'; }
epoch() { on 3 rollcall status | grep -o 'epoch [0-9]*'; }

uname -m | grep aarch64
grep -m 1 KernelPageSize /proc/self/smaps | grep ' 16 kB'
rollcall keygen /run/key
ip link add switch type bridge
ip link set switch up
for i in 1 2 3; do
	mkdir /run/n$i
	touch /run/n$i/net
	ip link add type veth # The ends are named veth0 and veth1.
	ip link set veth0 name port$i
	ip link set port$i master switch
	ip link set port$i up
	unshare -n sh -euc "mount --bind /proc/self/ns/net /run/n$i/net; nsenter -n/proc/1/ns/net ip link set veth1 netns \$\$; ip link set lo up"
	on $i ip address add 10.9.0.$i/24 dev veth1
	on $i ip link set veth1 up
	cat >/run/n$i/conf <<-END
	cluster = "arm"
	node = "n$i"
	interfaces = ["veth1"]
	key_file = "/run/key"
	founders = "n[1-3]"
	prefer = "n1"
	contacts = ["10.9.0.1:7746", "10.9.0.2:7746", "10.9.0.3:7746"]
	socket = "/run/n$i/sock"
	state_dir = "/run/n$i/state"
	pin_dir = "/sys/fs/bpf/n$i"
	[[group]]
	id = 0
	nodes = "n[1-3]"
	END
	on $i rollcalld --config /run/n$i/conf >/run/n$i/log 2>&1 &
done
for try in $(seq 120); do on 3 rollcall wait 'n[1-3]' alive -t 1s 2>/dev/null && break || sleep 1; done
sleep 5
for i in 1 2 3; do on $i rollcall status | grep '^frames  *kernel tc'; done
on 1 rollcall status | grep '^role  *leader'
on 1 rollcall status -o wide | grep '^pacer  *kernel'

# The kernels alone keep the cluster together.
before=$(epoch) daemons="$(daemon 1) $(daemon 2) $(daemon 3)"
kill -STOP $daemons
sleep 4
kill -CONT $daemons
on 3 rollcall wait 'n[1-3]' alive -t 10s
[ "$(epoch)" = "$before" ]

# A new daemon adopts the pinned maps.
kill $(daemon 2)
sleep 2
on 2 rollcalld --config /run/n2/conf >>/run/n2/log 2>&1 &
for try in $(seq 120); do on 2 rollcall wait 'n[1-3]' alive -t 1s 2>/dev/null && break || sleep 1; done
on 2 rollcall wait 'n[1-3]' alive -t 1s
[ "$(epoch)" = "$before" ]

# The other nodes replace a leader that is cut off.
ip link set port1 down
on 3 rollcall wait n1 gone -t 10s
on 3 rollcall wait 'n[2-3]' alive -t 10s
{ set +x; } 2>/dev/null
echo all steps have passed
