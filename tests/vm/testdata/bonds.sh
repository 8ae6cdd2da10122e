# Usage: sh bonds.sh MODE [vlan | bridge]
#
# Builds the nodes n1 to n3 in network namespaces of a guest. Each has a bond of the given mode, whose two ports lead to
# p1a and p1b, p2a and p2b, and so on at one switch. The second argument names a device to put on top of each bond.
# "on N COMMAND" then runs a command on a node, and its configuration is in /run/nN/conf.
set -eu
mode=$1 top=${2:-}
ip() { /opt/ip "$@"; } # The ip of busybox cannot configure bonds.
mkdir -p /run/netns /var
ln -s /run /var/run
cat >/bin/on <<'END'
#!/bin/sh
n=$1; shift
ROLLCALL_SOCKET=/run/n$n/sock ROLLCALL_CONFIG=/run/n$n/conf exec nsenter -n/run/netns/n$n "$@"
END
chmod +x /bin/on
rollcall keygen /run/key
ip link add switch up type bridge

for i in 1 2 3; do
	ip netns add n$i
	ip -n n$i link set lo up
	ip -n n$i link add bond0 type bond mode "$mode" miimon 100
	uplink=switch
	case $mode in
	balance-tlb) ip -n n$i link set bond0 type bond all_slaves_active 1 ;;
	802.3ad) uplink=lag$i; ip link add lag$i type bond mode 802.3ad miimon 100 ;;
	balance-rr | balance-xor | broadcast) uplink=lag$i; ip link add lag$i type bond mode balance-xor miimon 100 ;;
	esac
	for port in a b; do
		ip link add p$i$port type veth peer name port$port address 02:00:00:00:0$i:0$port netns n$i
		ip link set p$i$port master $uplink
		ip link set p$i$port up
		ip -n n$i link set port$port master bond0
	done
	[ $uplink = switch ] || ip link set $uplink master switch up
	ip -n n$i link set bond0 up

	device=top
	case $top in
	vlan) ip -n n$i link add link bond0 top up type vlan id 20 ;;
	bridge) ip -n n$i link add top up type bridge; ip -n n$i link set bond0 master top ;;
	*) device=bond0 ;;
	esac
	ip -n n$i address add 10.9.0.$i/24 dev $device

	mkdir -p /run/n$i
	cat >/run/n$i/conf <<-END
	cluster = "bonds"
	node = "n$i"
	interfaces = ["10.9.0.0/24"]
	key_file = "/run/key"
	founders = "n1"
	prefer = "n1"
	contacts = ["10.9.0.1:7746"]
	socket = "/run/n$i/sock"
	state_dir = "/run/n$i/state"
	pin_dir = "/sys/fs/bpf/n$i"
	[[group]]
	id = 0
	nodes = "n[1-3]"
	END
done

# LACP needs a few seconds. A ping already passes before that, but frames are lost again while the ports change state.
if [ "$mode" = 802.3ad ]; then
	# Each of the six links has two ends.
	timeout 60 sh -c 'until [ "$(for namespace in "" "-n n1" "-n n2" "-n n3"; do
		/opt/ip $namespace -d link show type bond_slave
	done | grep -c "actor_oper_port_state_str [^ ]*distributing")" = 12 ]; do sleep 1; done' ||
		{ echo "ip did not show 12 distributing LACP ports within 60 s" >&2; exit 1; }
fi
for i in 2 3; do
	on 1 timeout 60 sh -c "until ping -q -c 1 -W 1 10.9.0.$i; do sleep 1; done"
done
