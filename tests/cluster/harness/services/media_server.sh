#!/bin/sh
# An OCF agent for a server that advertises its public IP, as a SIP server does. It reads that IP once,
# at its start. The start fails unless the IP is the parameter required_ip, if that is set.
state=/run/$OCF_RESOURCE_INSTANCE.advertised
metadata=http://169.254.169.254/latest
case $1 in
start)
    token=$(curl -s -X PUT -H 'X-aws-ec2-metadata-token-ttl-seconds: 60' $metadata/api/token)
    ip=$(curl -sf -H "X-aws-ec2-metadata-token: $token" $metadata/meta-data/public-ipv4)
    [ "${OCF_RESKEY_required_ip:-$ip}" = "$ip" ] || exit 1
    echo "${ip:-none}" > "$state"
    ;;
stop) rm -f "$state" ;;
monitor) [ -e "$state" ] || exit 7 ;;
validate-all) ;;
meta-data)
    echo '<resource-agent name="media"><version>1.0</version><parameters>
        <parameter name="required_ip"><content type="string"/></parameter></parameters><actions>
        <action name="start" timeout="20s"/><action name="stop" timeout="20s"/>
        <action name="monitor" timeout="20s" interval="10s"/></actions></resource-agent>'
    ;;
*) exit 3 ;;
esac
