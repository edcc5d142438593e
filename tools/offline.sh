#!/bin/sh
# Run a command without a network, and fail if any of its processes has tried to use one. Needs root.
# Usage: tools/offline.sh COMMAND...
set -eu
if [ "$1" != --inside ]; then
    exec unshare --net -- "$0" --inside "$@"
fi
shift
# All routes lead to an interface whose other end discards the packets.
ip link add outside type veth peer name nowhere
for interface in outside nowhere; do
    ip link set "$interface" arp off addrgenmode none multicast off
    ip link set "$interface" up
done
ip link set lo up
ip address add 198.18.0.1/32 dev outside
ip route add default dev outside
# A resolver can listen on a loopback address, so also count the queries to such an address.
nft -f - <<'RULES'
table inet offline {
    set attempts { type ipv4_addr . inet_service; flags dynamic; }
    chain output {
        type filter hook output priority 0;
        oifname "outside" meta l4proto { tcp, udp } add @attempts { ip daddr . th dport } reject
        udp dport 53 add @attempts { ip daddr . th dport } reject
    }
}
RULES
"$@"
if nft list set inet offline attempts | grep -A 20 elements >&2; then
    echo "A process has tried to reach these addresses and ports." >&2
    exit 1
fi
