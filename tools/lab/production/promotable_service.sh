#!/bin/sh
# The resource agent of a promotable clone. A promoted instance runs the server of slow_service.sh.
# As with most databases, the promoted instance has the highest promotion score.
server=$(dirname "$0")/slow
state_file=/run/${OCF_RESOURCE_INSTANCE%%:*}.started

set_score() {
    crm_attribute --promotion --update "$1" || true
}

case $1 in
start) touch "$state_file" && set_score 5 ;;
stop) "$server" stop && rm -f "$state_file" ;;
promote) "$server" start && set_score 10 ;;
demote) "$server" stop && set_score 5 ;;
monitor)
    [ -e "$state_file" ] || exit 7
    if "$server" monitor; then
        set_score 10
        exit 8
    fi
    set_score 5
    ;;
validate-all) ;;
meta-data)
    cat <<END
<?xml version="1.0"?>
<resource-agent name="promotable">
  <version>1.0</version>
  <parameters>
    <parameter name="port"><content type="integer"/></parameter>
  </parameters>
  <actions>
    <action name="start" timeout="60s"/>
    <action name="stop" timeout="60s"/>
    <action name="promote" timeout="60s"/>
    <action name="demote" timeout="60s"/>
    <action name="monitor" timeout="60s" interval="9s" role="Promoted"/>
    <action name="monitor" timeout="60s" interval="10s" role="Unpromoted"/>
  </actions>
</resource-agent>
END
    ;;
*) exit 3 ;;
esac
