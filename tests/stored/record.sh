#!/bin/bash
# Usage: record.sh RELEASES VERSION
#
# Runs the programs in the directory RELEASES/VERSION as a cluster of three nodes, and writes what they store to
# testdata/VERSION.txtar and testdata/vms-VERSION.tar.gz. README.md describes the files. RELEASES must also hold 0.2 and
# 0.6. It needs root, QEMU and strace, and runs in namespaces of its own.
set -euo pipefail
[ $$ = 1 ] || exec unshare --net --mount --pid --fork --kill-child --mount-proc "$0" "$@"

releases=$(realpath "$1") version=$2 minor=${2#0.}
out=$(realpath "$(dirname "$0")")/testdata
work=$(mktemp -d)
trap '[ $? = 0 ] || tail -n 5 "$work"/*.log; rm -rf "$work"' EXIT
mkdir "$work/lib"
mount --bind "$work/lib" /var/lib
mount -t tmpfs tmpfs /run
printf 'rollcall-key-1:%064x\n' 1 | install -m 400 /dev/stdin /run/key

ip link add switch up type bridge
for i in 1 2 3; do
	ip netns add n0$i
	ip link add port$i up master switch type veth peer eth0 netns n0$i
	ip -n n0$i address add 192.0.2.$i/24 dev eth0
	ip -n n0$i link set eth0 up
	ip -n n0$i link set lo up
done
ip -n n01 link add guests up type bridge

# configure writes the nodes' files, and appends the argument to them.
configure() {
	for node in n01 n02 n03; do
		cat >/run/$node.toml <<-END
			cluster = "lab"
			node = "$node"
			interfaces = ["eth0"]
			attach = "socket"
			interval = "300ms"
			priority = 0
			founders = "n01,n02"
			contacts = ["192.0.2.1:7746", "192.0.2.2:7746"]
			key_file = "/run/key"
			socket = "/run/$node/rollcall.sock"
			state_dir = "/var/lib/$node"
			pin_dir = "/run/$node/pins"
			[[group]]
			id = 0
			nodes = "n[01-03]"
			$1
		END
	done
}

# start NODE [WRAPPER...] starts a daemon of the release in $programs.
start() {
	mkdir -p "/run/$1"
	nsenter --net="/run/netns/$1" "${@:2}" "$programs/rollcalld" --config "/run/$1.toml" >>"$work/$1.log" 2>&1 &
}

on() { "$programs/rollcall" --socket "/run/$1/rollcall.sock" "${@:2}"; }

await() {
	for _ in {1..2400}; do
		if "$@" >/dev/null 2>&1; then return; fi
		sleep 0.05
	done
	"$@"
}

# boot NODE... starts the nodes, and waits until they agree and have had time to store that.
boot() {
	for node; do start "$node"; done
	for node; do await on n01 wait "$node" alive -t 1s; done
	sleep 5
}

# fail_power kills the daemons and the given processes, and erases what they kept in memory.
fail_power() {
	kill -KILL $(jobs -pr) "$@"
	wait 2>/dev/null
	rm -rf /run/n0?
}

# keep SCENARIO NODE FILE... adds those of the files that exist to the archive.
keep() {
	for file in "${@:3}"; do
		[ -f "/var/lib/$2/$file" ] || continue
		echo "-- $1/$2/$file --"
		sed '$a\' "/var/lib/$2/$file"
	done >>"$work/archive"
}
record=(instance record.json reserved.json identity.json)

programs=$releases/$version
echo "Written by release $version. See README.md." >"$work/archive"
if ((minor == 1)); then
	configure ''
else
	configure $'[virtual]\nhosts = "n01"\nbridge = "guests"\naddresses = "198.51.100.0/24"\ncpus = 4\nmemory = "4G"'
fi
boot n01 n02 n03
if ((minor >= 2)); then
	image=/var/lib/rollcall-images/halt.raw
	mkdir "${image%/*}"
	{ printf '\xfa\xf4'; head -c 508 /dev/zero; printf '\x55\xaa'; } >$image # The boot sector halts the CPU.
	truncate -s 1M $image
	nsenter --net=/run/netns/n01 "$programs/rollcall-vmd" --config /run/n01.toml >"$work/vmd.log" 2>&1 &
	keys=()
	if ((minor >= 8)); then
		ssh-keygen -q -t ed25519 -N '' -C operator -f /run/id
		keys=(--ssh-key /run/id.pub)
	fi
	sleep 5
	on n01 vc create db --image halt.raw --memory 128M "${keys[@]}" -t 60s
	await test -s /var/lib/rollcall-vmd/db1.1/process
	sleep 10
	on n01 vc show db
fi
((minor < 4)) || on n01 expect down n03 --for 2h --reason DIMMs
on n03 leave -t 30s
sleep 10
fail_power $(grep -sioP '"pid":\K\d+' /var/lib/rollcall-vmd/db1.1/process)
for node in n01 n02 n03; do keep running $node $(ls /var/lib/$node); done
((minor == 1)) || tar -C /var/lib -czf "$out/vms-$version.tar.gz" --warning=no-file-ignored rollcall-vmd rollcall-images

# Slow writes leave time for a power failure between the vote and the start of the cluster.
for node in n01 n02; do start $node strace -D -f --seccomp-bpf -o /dev/null -e trace=fsync -e inject=fsync:delay_exit=100ms; done
await grep -qs '"votes"' /var/lib/n01/{instance,record.json}
fail_power
keep vote n01 "${record[@]}"

boot n01 n02
on n01 shutdown -t 30s </dev/null
sleep 5
fail_power
keep closed n01 "${record[@]}"

# A job restarts without n03, which the Slurm service sets DOWN through a stand-in for scontrol.
if ((minor >= 8)); then
	rm /var/lib/n03/left.json
	boot n01 n02 n03
	mkdir /run/bin
	install /dev/stdin /run/bin/scontrol <<-'END'
		#!/bin/sh
		[ "$1 $2" != 'show node' ] || printf 'NodeName=n0%s\n   NodeAddr=192.0.2.%s Port=6818\n   State=IDLE\n' 1 1 2 2 3 3
	END
	ln -s /bin/true /run/bin/squeue
	echo 'most = 1' >/run/slurm.toml
	on n01 expect clear n03
	PATH=/run/bin:$PATH nsenter --net=/run/netns/n01 "$programs/rollcall" --socket /run/n01/rollcall.sock \
		slurm sync --config /run/slurm.toml >"$work/slurm.log" 2>&1 &
	for node in n01 n02 n03; do
		env -C /run nsenter --net=/run/netns/$node "$programs/rollcall" --socket /run/$node/rollcall.sock run \
			--nodes 'n[01-03]' --job-dir /var/lib/job --restart 3 --min-nodes 2 -- sleep 600 >"$work/job-$node.log" 2>&1 &
	done
	sleep 10
	ip link set port3 down
	await test -s /var/lib/job/plan.1
	await grep -q n03 /var/lib/rollcall-slurm/lab.json
	keep crash job $(ls /var/lib/job)
	keep crash rollcall-slurm lab.json
	fail_power
fi

# Release 0.2 cannot read newer VM tables, so each downgrade begins with a new cluster.
configure ''
for older in 2 6; do
	((older < minor)) || continue
	rm -rf /var/lib/n0?
	for programs in "$releases/$version" "$releases/0.$older"; do
		boot n01 n02
		fail_power
	done
	keep downgraded-to-0.$older n01 "${record[@]}"
done
cp "$work/archive" "$out/$version.txtar"
