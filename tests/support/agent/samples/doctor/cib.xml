<cib crm_feature_set="3.16.1" validate-with="pacemaker-3.9" admin_epoch="0" epoch="8" num_updates="8" cib-last-written="Wed Nov 25 15:34:23 2026" update-origin="n1" update-client="cibadmin" update-user="root" have-quorum="1" dc-uuid="2">
  <configuration>
    <crm_config>
      <cluster_property_set id="cib-bootstrap-options">
        <nvpair id="option-stonith-enabled" name="stonith-enabled" value="false"/>
        <nvpair id="option-no-quorum-policy" name="no-quorum-policy" value="ignore"/>
        <nvpair id="option-dc-deadtime" name="dc-deadtime" value="2s"/>
        <nvpair id="cib-bootstrap-options-have-watchdog" name="have-watchdog" value="false"/>
        <nvpair id="cib-bootstrap-options-dc-version" name="dc-version" value="2.1.5-a3f44794f94"/>
        <nvpair id="cib-bootstrap-options-cluster-infrastructure" name="cluster-infrastructure" value="corosync"/>
        <nvpair id="cib-bootstrap-options-cluster-name" name="cluster-name" value="eip-arbiter-lab"/>
      </cluster_property_set>
    </crm_config>
    <nodes>
      <node id="1" uname="n1"/>
      <node id="2" uname="n2"/>
    </nodes>
    <resources>
      <primitive id="eip" class="ocf" type="eip" provider="eip-arbiter">
        <meta_attributes id="eip-meta_attributes">
          <nvpair id="eip-meta_attributes-multiple-active" name="multiple-active" value="block"/>
        </meta_attributes>
        <operations>
          <op name="monitor" interval="10s" id="eip-monitor-interval-10s"/>
          <op name="start" timeout="60s" interval="0s" id="eip-start-interval-0s"/>
          <op name="stop" interval="0s" timeout="20s" id="eip-stop-interval-0s"/>
        </operations>
      </primitive>
    </resources>
    <constraints/>
    <rsc_defaults>
      <meta_attributes id="build-resource-defaults">
        <nvpair id="default-resource-stickiness" name="resource-stickiness" value="INFINITY"/>
        <nvpair id="default-migration-threshold" name="migration-threshold" value="1"/>
      </meta_attributes>
    </rsc_defaults>
    <alerts>
      <alert id="eip-agent" path="/usr/lib/eip-agent/eip-agent-alert"/>
    </alerts>
  </configuration>
  <status>
    <node_state id="2" uname="n2" in_ccm="true" crmd="online" crm-debug-origin="do_update_resource" join="member" expected="member">
      <transient_attributes id="2">
        <instance_attributes id="status-2">
          <nvpair id="status-2-.feature-set" name="#feature-set" value="3.16.1"/>
        </instance_attributes>
      </transient_attributes>
      <lrm id="2">
        <lrm_resources>
          <lrm_resource id="eip" type="eip" class="ocf" provider="eip-arbiter">
            <lrm_rsc_op id="eip_last_0" operation_key="eip_monitor_0" operation="monitor" crm-debug-origin="do_update_resource" crm_feature_set="3.16.1" transition-key="2:2:7:ae7355e2-c866-47a8-b506-77d4850236ba" transition-magic="0:7;2:2:7:ae7355e2-c866-47a8-b506-77d4850236ba" exit-reason="" on_node="n2" call-id="5" rc-code="7" op-status="0" interval="0" last-rc-change="1795620864" exec-time="31" queue-time="0" op-digest="f2317cad3d54cec5d7d7aa7d0bf35cf8"/>
          </lrm_resource>
        </lrm_resources>
      </lrm>
    </node_state>
    <node_state id="1" uname="n1" in_ccm="true" crmd="online" crm-debug-origin="do_update_resource" join="member" expected="member">
      <lrm id="1">
        <lrm_resources>
          <lrm_resource id="eip" type="eip" class="ocf" provider="eip-arbiter">
            <lrm_rsc_op id="eip_last_0" operation_key="eip_start_0" operation="start" crm-debug-origin="do_update_resource" crm_feature_set="3.16.1" transition-key="3:2:0:ae7355e2-c866-47a8-b506-77d4850236ba" transition-magic="0:0;3:2:0:ae7355e2-c866-47a8-b506-77d4850236ba" exit-reason="" on_node="n1" call-id="6" rc-code="0" op-status="0" interval="0" last-rc-change="1795620864" exec-time="150" queue-time="0" op-digest="f2317cad3d54cec5d7d7aa7d0bf35cf8"/>
            <lrm_rsc_op id="eip_monitor_10000" operation_key="eip_monitor_10000" operation="monitor" crm-debug-origin="do_update_resource" crm_feature_set="3.16.1" transition-key="4:2:0:ae7355e2-c866-47a8-b506-77d4850236ba" transition-magic="0:0;4:2:0:ae7355e2-c866-47a8-b506-77d4850236ba" exit-reason="" on_node="n1" call-id="8" rc-code="0" op-status="0" interval="10000" last-rc-change="1795620864" exec-time="42" queue-time="0" op-digest="4811cef7f7f94e3a35a70be7916cb2fd"/>
          </lrm_resource>
        </lrm_resources>
      </lrm>
      <transient_attributes id="1">
        <instance_attributes id="status-1">
          <nvpair id="status-1-.feature-set" name="#feature-set" value="3.16.1"/>
        </instance_attributes>
      </transient_attributes>
    </node_state>
  </status>
</cib>
