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
    <clone id="web-clone" multi_state="false" unique="false" managed="true" failed="false">
      <resource id="web" resource_agent="ocf:pacemaker:Dummy" role="Started" active="true" failed="false" nodes_running_on="1">
          <node name="n1" id="n1" cached="true"/>
        </resource>
      <resource id="web" resource_agent="ocf:pacemaker:Dummy" role="Started" active="true" failed="false" nodes_running_on="1">
          <node name="n2" id="n2" cached="true"/>
        </resource>
    </clone>
  </resources>
  <status code="0" message="OK"/>
</pacemaker-result>
