<pacemaker-result api-version="2.25" request="crm_mon -1 --output-as=xml">
  <summary>
    <current_dc present="true" name="n1" id="1" with_quorum="true"/>
    <cluster_options maintenance-mode="false"/>
  </summary>
  <nodes>
    <node name="n1" id="1" online="true" pending="false" health="green" expected_up="true" type="member"/>
    <node name="n2" id="2" online="true" pending="false" health="green" expected_up="true" type="member"/>
  </nodes>
  <resources>
    <group id="web" number_resources="3" managed="true" disabled="false">
      <resource id="fs" resource_agent="ocf:pacemaker:Dummy" role="Started" active="true" failed="false" nodes_running_on="1">
          <node name="n1" id="n1" cached="true"/>
        </resource>
      <resource id="app" resource_agent="ocf:pacemaker:Dummy" role="Stopped" target_role="Stopped" active="false" failed="false" nodes_running_on="0"/>
      <resource id="log" resource_agent="ocf:pacemaker:Dummy" role="Stopped" active="false" failed="false" nodes_running_on="0"/>
    </group>
  </resources>
  <status code="0" message="OK"/>
</pacemaker-result>
