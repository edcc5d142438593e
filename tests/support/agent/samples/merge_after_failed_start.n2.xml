<pacemaker-result api-version="2.25" request="crm_mon -1 --output-as=xml">
  <pacemakerd sys_from="pacemakerd" state="running" last_updated="2026-11-22 13:44:28Z"/>
  <summary>
    <stack type="corosync"/>
    <current_dc present="true" version="2.1.5-a3f44794f94" name="n2" id="2" with_quorum="true" mixed_version="false"/>
    <last_update time="Sun Nov 22 13:44:29 2026"/>
    <last_change time="Sun Nov 22 13:43:59 2026" user="root" client="cibadmin" origin="n1"/>
    <nodes_configured number="2"/>
    <resources_configured number="1" disabled="0" blocked="0"/>
    <cluster_options stonith-enabled="false" symmetric-cluster="true" no-quorum-policy="ignore" maintenance-mode="false" stop-all-resources="false" stonith-timeout-ms="60000" priority-fencing-delay-ms="0"/>
  </summary>
  <nodes>
    <node name="n1" id="1" online="true" standby="false" standby_onfail="false" maintenance="false" pending="false" unclean="false" health="green" feature_set="3.16.1" shutdown="false" expected_up="true" is_dc="false" resources_running="1" type="member"/>
    <node name="n2" id="2" online="true" standby="false" standby_onfail="false" maintenance="false" pending="false" unclean="false" health="green" feature_set="3.16.1" shutdown="false" expected_up="true" is_dc="true" resources_running="1" type="member"/>
  </nodes>
  <resources>
    <resource id="eip" resource_agent="ocf:pacemaker:Dummy" role="Stopping" active="true" orphaned="false" blocked="false" managed="true" failed="true" failure_ignored="false" nodes_running_on="2">
      <node name="n2" id="2" cached="true"/>
      <node name="n1" id="1" cached="true"/>
    </resource>
  </resources>
  <node_history>
    <node name="n2">
      <resource_history id="eip" orphan="false" migration-threshold="1000000" fail-count="1000000" last-failure="Sun Nov 22 13:44:29 2026">
        <operation_history call="8" task="start" rc="1" rc_text="error" last-rc-change="Sun Nov 22 13:44:22 2026" exec-time="6677ms" queue-time="0ms"/>
        <operation_history call="-1" task="stop" rc="193" rc_text="unknown" last-rc-change="Sun Nov 22 13:44:29 2026" exec-time="0ms" queue-time="0ms"/>
      </resource_history>
    </node>
    <node name="n1">
      <resource_history id="eip" orphan="false" migration-threshold="1000000">
        <operation_history call="6" task="start" rc="0" rc_text="ok" last-rc-change="Sun Nov 22 13:43:59 2026" exec-time="385ms" queue-time="0ms"/>
        <operation_history call="8" task="monitor" rc="0" rc_text="ok" interval="10000ms" last-rc-change="Sun Nov 22 13:43:59 2026" exec-time="96ms" queue-time="0ms"/>
      </resource_history>
    </node>
  </node_history>
  <failures>
    <failure op_key="eip_start_0" node="n2" exitstatus="error" exitreason="" exitcode="1" call="8" status="complete" last-rc-change="2026-11-22 13:44:22Z" queued="0" exec="6677" interval="0" task="start"/>
  </failures>
  <status code="0" message="OK"/>
</pacemaker-result>
