"""Real Prometheus and Alertmanager watch a formation."""

from lab.rig.monitored import monitoring
from lab.suite import Ci, Suite
from lab.suites.alerts import main

SUITE = Suite(
    main.run_suite,
    monitoring(main.story),
    needs={"prometheus": "prometheus", "prometheus-alertmanager": "prometheus-alertmanager", "curl": "curl"},
    ci=[Ci("on-call", "alerts")],
)
