#!/bin/sh
# An OCF resource agent that stands in for a replicated database or disk.
#
# Like the agents of SAP HANA and DRBD, it publishes a promotion score that depends on its role, and
# a promotion takes longer than the start of an IP resource.
state="/run/resource-agents/replicated-${OCF_RESOURCE_INSTANCE%:*}.state"

set_role() {
    echo "$1" > "$state"
    crm_attribute --promotion --update "$2"
}

case "$1" in
    start | demote) set_role secondary "${OCF_RESKEY_secondary_score:?}" ;;
    promote) sleep 2 && set_role primary "${OCF_RESKEY_primary_score:?}" ;;
    stop) rm -f "$state" && crm_attribute --promotion --delete ;;
    monitor)
        [ -e "$state" ] || exit 7 # OCF_NOT_RUNNING
        # Pacemaker erases the scores of a node that rejoins after a partition.
        if grep -q primary "$state"; then
            set_role primary "${OCF_RESKEY_primary_score:?}"
            exit 8 # OCF_RUNNING_PROMOTED
        fi
        set_role secondary "${OCF_RESKEY_secondary_score:?}" || true
        ;;
    meta-data)
        cat <<'XML'
<resource-agent name="replicated"><version>1.0</version>
<parameters>
<parameter name="primary_score"><content type="integer"/></parameter>
<parameter name="secondary_score"><content type="integer"/></parameter>
</parameters>
<actions><action name="promote" timeout="60s"/><action name="demote" timeout="60s"/></actions>
</resource-agent>
XML
        ;;
    *) exit 3 ;; # OCF_ERR_UNIMPLEMENTED
esac
