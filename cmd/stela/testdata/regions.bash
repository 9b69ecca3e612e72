#!/usr/bin/env bash
# Follows docs/regions.md for TestRegionsPage, which has put the page's blocks into the directory "blocks".
# Each machine is a network namespace, and has its /var/lib and /etc/stela below a directory of its name.
trap 'echo "failed in line $LINENO: $BASH_COMMAND"; tail -n 15 ./*.log' ERR
set -Eo pipefail
declare -A pid
unset STELA_CONTEXT # Other tests switch contexts off, but the page uses them.

# block NAME MACHINE prints a block of the page with the machine's paths, and notes that it was used.
block() {
	touch "used/$1"
	sed -e "s|/var/lib/|$PWD/$2/lib/|g" -e "s|/etc/stela/|$PWD/$2/etc/|g" "blocks/$1"
}
# Without the timeout, a block that waits forever would end the test without the logs.
here() { timeout 120 bash -euc "$(block "$1" .)"; }
on() { STELA_CONTEXT=none ip netns exec "$1" bash -euc "$(block "$2" "$1")"; }
# supervise COMMAND... restarts a command as systemd does with the settings in the packaged unit.
supervise() {
	setting() { sed -n "s/^$1=//p" stela.service; }
	local child status stopping=
	trap - ERR
	set +e
	trap 'stopping=yes; kill "$child"' TERM
	[[ $(setting Restart) == on-failure ]] || return 99
	while :; do
		"$@" &
		child=$!
		wait "$child"
		status=$?
		if [[ $stopping ]]; then
			wait "$child"
			return
		fi
		[[ " 0 $(setting SuccessExitStatus) $(setting RestartPreventExitStatus) " == *" $status "* ]] && return "$status"
		sleep "$(setting RestartSec)"
	done
}
# start MACHINE NAME [PROCESS] supervises a block that ends with a node. Bash replaces itself with the node.
start() {
	STELA_CONTEXT=none supervise ip netns exec "$1" bash -euc "$(block "$2" "$1" | sed 's/^stela serve/exec &/')" >>"${3:-$1}.log" 2>&1 &
	pid[${3:-$1}]=$!
}
stop() { kill "${pid[$1]}" && wait "${pid[$1]}"; }

eventually() {
	local deadline=$((SECONDS + 120))
	until "$@" >eventually.log 2>&1; do
		((SECONDS < deadline)) || return 1
		sleep 0.2
	done
}
# The health's document has the leader of each shard.
led_by() { stela cluster health -o json | tr -d ' \n' | grep -o '"leader":[-0-9]*' | { ! grep -v ":[$1]$"; }; }
has() {
	local want=$1
	shift
	[[ $(stela consume orders --offset start --exit "$@" | xargs) == "$want" ]]
}
has_exited() { ! kill -0 "${pid[$1]}"; }

mkdir used
mount -t tmpfs none /run
printf '127.0.0.1 localhost\n10.0.0.1 a\n10.0.0.2 b\n10.0.0.3 c\n' >hosts
mount --bind hosts /etc/hosts
ip link set dev lo up
# The workstation is in the west. The link "cable" joins the two regions.
ip link add name cable type veth peer name cable-west
for region in east west; do ip link add name $region up type bridge; done
ip link set dev cable master east up
ip link set dev cable-west master west up
ip address add 10.0.0.100/24 dev west

stela cert --node 1=a --node 2=b --node 3=c
for machine in 1:a:east 2:b:east 3:c:west; do
	IFS=: read -r node name region <<<"$machine"
	ip netns add "$name"
	ip link add name "to-$name" up master "$region" type veth peer name eth0 netns "$name"
	ip -n "$name" address add "10.0.0.$node/24" dev eth0
	ip -n "$name" link set dev eth0 up
	ip -n "$name" link set dev lo up
	mkdir -p "$name/lib/stela" "$name/etc/certs"
	mount --bind "$name/lib/stela" "$name/lib/stela" # A data directory is often a mount point, which cannot be moved.
	cp certs/ca.pem "certs/node-$node.pem" "$name/etc/certs"
	block set-up-1 "$name" | sed -e "s/^node: 1/node: $node/" -e "s/,a:/,$name:/" -e "s/: east/: $region/" >"$name/etc/stela.yaml"
	echo "disk-hang: 1m" >>"$name/etc/stela.yaml" # A busy disk must not stop a node.
	start "$name" set-up-2
done
stela context add prod -b a:9092,b:9092,c:9092 --http a:9644,b:9644,c:9644 --certs "$PWD/certs"
stela context use prod
here set-up-3
eventually led_by 12
stela topic create orders --partitions 1
(umask 077 && echo secret-of-alice >alice.txt)
stela user set alice --new-password alice.txt
stela acl allow alice read write --topic orders
mkdir alice && cp certs/ca.pem alice
alice=(--context none --certs alice --user alice --password-file alice.txt)
echo before | stela produce orders -b a:9092 "${alice[@]}"

echo "== The leaders move on purpose."
here lose-one-of-three-regions-1
eventually led_by 3
here lose-one-of-three-regions-2
eventually led_by 12
stela cluster health --wait

echo "== A drill leaves production alone."
stop c
on c drill-a-failover-1
start c set-up-2
start c drill-a-failover-2 drill
here drill-a-failover-3
echo drill | stela produce orders -b c:9093 "${alice[@]}"
has "before drill" --context drill
stela cluster health --wait
has before
stop drill

echo "== A take-over is refused while the home region works."
stop c
if on c fail-over-to-the-standby-1 2>refusal.log; then false; fi
grep "the cluster still works" refusal.log
start c set-up-2
stela cluster health --wait

echo "== The home region is cut off, and accepts a write that the standby never gets."
ip link set dev cable down
echo lost | ip netns exec a stela produce orders -b a:9092,b:9092 "${alice[@]}"
stop c
ip netns exec c stela recover --data c/lib/stela
on c fail-over-to-the-standby-1
start c fail-over-to-the-standby-2
here fail-over-to-the-standby-3
echo after | stela produce orders -b c:9092 "${alice[@]}"
has "before after"

echo "== The old nodes return, and stay down."
ip link set dev cable up
for name in a b; do
	eventually has_exited $name
	if stela recover --data $name/lib/stela --accept-loss; then false; fi
	start $name set-up-2
	eventually has_exited $name
	tail -n 1 $name.log | grep "this node is fenced"
done
has "before after"

echo "== The fenced nodes have the write that the new cluster lacks."
on a salvage
grep '"value":"lost"' lost/orders.jsonl
for name in a b; do
	on $name move-back-1
	on $name move-back-2
done
has "before after lost"

echo "== With its old flags, an emptied node stays down."
start a set-up-2
eventually has_exited a
tail -n 1 a.log | grep -e --join

echo "== The cluster moves back."
for name in a b; do start $name move-back-3; done
here move-back-4
eventually led_by 12
stop c
echo home | stela produce orders -b a:9092 "${alice[@]}"
has "before after lost home"
