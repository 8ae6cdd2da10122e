<?xml version="1.0" encoding="utf-8"?>
<service>
  <short>Rollcall live migration</short>
  <description>Live migration of virtual machines between Rollcall hosts. Enable this service on the hosts of VMs.</description>
  <port protocol="tcp" port="7748"/>
</service>
