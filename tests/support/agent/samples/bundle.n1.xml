<pacemaker-result api-version="2.25" request="crm_mon -1 --output-as=xml">
  <summary>
    <current_dc present="true" name="n1" id="1" with_quorum="true"/>
    <cluster_options maintenance-mode="false"/>
  </summary>
  <nodes>
    <node name="n1" id="1" online="true" pending="false" health="green" expected_up="true" type="member"/>
    <node name="n2" id="2" online="true" pending="false" health="green" expected_up="true" type="member"/>
    <node name="web-0" id="web-0" online="true" pending="false" expected_up="false" type="remote"/>
  </nodes>
  <resources>
    <bundle id="web" type="podman" image="localhost/web" unique="false" managed="true" failed="false">
      <replica id="0">
        <resource id="web-ip-192.0.2.1" resource_agent="ocf:heartbeat:IPaddr2" role="Started" active="true" failed="false" nodes_running_on="1">
          <node name="n1" id="n1" cached="true"/>
        </resource>
        <resource id="httpd" resource_agent="ocf:heartbeat:apache" role="Started" active="true" failed="false" nodes_running_on="1">
          <node name="web-0" id="web-0" cached="true"/>
        </resource>
        <resource id="web-podman-0" resource_agent="ocf:heartbeat:podman" role="Started" active="true" failed="false" nodes_running_on="1">
          <node name="n1" id="n1" cached="true"/>
        </resource>
        <resource id="web-0" resource_agent="ocf:pacemaker:remote" role="Started" active="true" failed="false" nodes_running_on="1">
          <node name="n1" id="n1" cached="true"/>
        </resource>
      </replica>
      <replica id="1">
        <resource id="web-ip-192.0.2.2" resource_agent="ocf:heartbeat:IPaddr2" role="Stopped" active="false" failed="false" nodes_running_on="0"/>
        <resource id="httpd" resource_agent="ocf:heartbeat:apache" role="Stopped" active="false" failed="false" nodes_running_on="0"/>
        <resource id="web-podman-1" resource_agent="ocf:heartbeat:podman" role="Stopped" active="false" failed="false" nodes_running_on="0"/>
        <resource id="web-1" resource_agent="ocf:pacemaker:remote" role="Stopped" active="false" failed="false" nodes_running_on="0"/>
      </replica>
    </bundle>
  </resources>
  <status code="0" message="OK"/>
</pacemaker-result>
