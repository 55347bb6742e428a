<?xml version="1.0" encoding="utf-8"?>
<!-- Zones name this service, and firewalld falls back to its stock rules if a named service is missing. -->
<service>
  <short>Booth (sitegate)</short>
  <description>The port of boothd. Sitegate uses TCP. UDP stays open for a booth that still runs during a migration.</description>
  <port protocol="tcp" port="9929"/>
  <port protocol="udp" port="9929"/>
</service>
