<?xml version="1.0" encoding="utf-8"?>
<service>
  <short>Sitegate</short>
  <description>Sitegate decides which site of a geo cluster runs a service. Members, operators and monitoring connect to this port with mutual TLS.</description>
  <port protocol="tcp" port="9929"/>
</service>
