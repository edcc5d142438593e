#!/bin/sh
# The resource agent of a fake service. It logs each start and each completed stop.
# /proc/uptime is the same clock on all nodes of the lab.
name=${OCF_RESOURCE_INSTANCE%%:*}
running=/run/resource-agents/lab-$name
log_action() {
    read -r now _ < /proc/uptime
    read -r node < /etc/hostname
    echo "$now $node $name $1" >> /run/eip-arbiter-lab/nodes/services.log
}
flush() {
    while sleep 0.5 && [ -e /run/eip-arbiter-lab/nodes/hold-stop ]; do :; done
}
case $1 in
start) [ -e "$running" ] || { log_action start && : > "$running"; } ;;
stop) [ ! -e "$running" ] || { flush && rm "$running" && log_action stop; } ;;
monitor) [ -e "$running" ] || exit 7 ;;
meta-data)
    echo '<?xml version="1.0"?><resource-agent name="service"><version>1.1</version><parameters/>'
    echo '<actions><action name="start" timeout="20s"/><action name="stop" timeout="20s"/>'
    echo '<action name="monitor" timeout="20s" interval="10s"/></actions></resource-agent>'
    ;;
*) exit 3 ;;
esac
