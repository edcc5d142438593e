#!/bin/sh
# The resource agent of a service that starts and stops slowly. If the resource has a port, the
# service responds to HTTP requests with the node's name. It does not respond during either delay.
#
# These files in /var/lib/slow-service change the behavior of one resource on one node:
#   RESOURCE.start, RESOURCE.stop   The delay in seconds, instead of the parameter "delay".
#   RESOURCE.broken                 The start fails after its delay.
name=${OCF_RESOURCE_INSTANCE%%:*}
settings=/var/lib/slow-service/$name
pid_file=/run/$name.pid

delay() {
    sleep "$(cat "$settings.$1" 2>/dev/null || echo "${OCF_RESKEY_delay:-0}")"
}

is_running() {
    [ -s "$pid_file" ] && read -r pid < "$pid_file" && kill -0 "$pid" 2>/dev/null
}

start() {
    delay start
    [ ! -e "$settings.broken" ] || exit 1
    server=
    [ -z "$OCF_RESKEY_port" ] || server="server { listen $OCF_RESKEY_port; return 200 \$hostname; }"
    cat > "/run/$name.conf" <<END
pid $pid_file;
master_process off;
events {}
http { access_log off; keepalive_requests 1000000; keepalive_time 1d; $server }
END
    nginx -c "/run/$name.conf" >> "/var/log/$name.log" 2>&1 || exit 1
    until is_running; do sleep 0.05; done
}

stop() {
    kill -KILL "$pid"
    rm "$pid_file"
    delay stop
}

case $1 in
start) is_running || start ;;
stop) ! is_running || stop ;;
monitor) is_running || exit 7 ;;
validate-all) ;;
meta-data)
    cat <<END
<?xml version="1.0"?>
<resource-agent name="slow">
  <version>1.0</version>
  <parameters>
    <parameter name="port"><content type="integer"/></parameter>
    <parameter name="delay"><content type="integer" default="0"/></parameter>
  </parameters>
  <actions>
    <action name="start" timeout="300s"/>
    <action name="stop" timeout="300s"/>
    <action name="monitor" timeout="60s" interval="10s"/>
  </actions>
</resource-agent>
END
    ;;
*) exit 3 ;;
esac
