<?xml version="1.0" encoding="utf-8"?>
<service>
  <short>Rollcall</short>
  <description>Heartbeats and RPCs between the nodes of a Rollcall cluster. Enable this service on every node.</description>
  <port protocol="udp" port="7746"/>
  <port protocol="tcp" port="7746"/>
</service>
