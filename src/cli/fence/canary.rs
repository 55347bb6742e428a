//! `sitegate fence test --kubernetes`: shows on each node that kubelet cannot restart a fenced pod.
//!
//! It runs kubectl with the operator's own rights, because no part of sitegate in the cluster may create
//! pods.

use std::io::Write;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use sitegate_backend::drivers::kubernetes::{CANARY, CSI_DRIVER, TICKET_KEY};
use sitegate_host::text::one_line;

use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::{print, print_json_line};

const NODE_PODS: &str = "--selector=app.kubernetes.io/name=sitegate,app.kubernetes.io/component=node";
const PROGRAM: &str = "/usr/sbin/sitegate-node";
/// How long kubelet may take to start the canary, and then to try again.
const KUBELET_WITHIN: Duration = Duration::from_secs(90);
const LOOK_EVERY: Duration = Duration::from_millis(300);

/// A running node pod.
struct NodePod<'a> {
    name: &'a str,
    namespace: &'a str,
    node: &'a str,
    spec: &'a Value,
    /// The runtime classes that the chart admits, separated by commas.
    classes: &'a str,
}

pub(super) fn run(as_json: bool) -> Result<(), Failure> {
    let unreachable = |why| Failure::new(Exit::Unreachable, why).hint("check that `kubectl get pods` works");
    let listed = get(&["pods", "--all-namespaces", NODE_PODS]).map_err(unreachable)?;
    let pods = listed["items"]
        .as_array()
        .into_iter()
        .flatten()
        .filter(|pod| pod["metadata"]["deletionTimestamp"].is_null());
    let pods: Vec<NodePod<'_>> = pods.filter_map(NodePod::of).collect();
    if pods.is_empty() {
        return Err(
            Failure::new(Exit::Refused, "this cluster has no node pod").hint("install the chart first")
        );
    }
    let mut failures = 0;
    for pod in &pods {
        let tested = pod.test();
        // Leave no armed canary or pod behind, even after a failure.
        let _ = pod.step("fence");
        let _ = pod.delete_canary();
        failures += usize::from(tested.is_err());
        let (verdict, text) = tested.map_or_else(|why| ("FAILED", why), |proof| ("ok", proof));
        if as_json {
            print_json_line(&json!({ "node": pod.node, "ok": verdict == "ok", "text": text }))?;
        } else {
            print(&format!("{}: {verdict}: {}\n", one_line(pod.node), one_line(&text)))?;
        }
    }
    match failures {
        0 => Ok(()),
        _ => Err(Failure::new(
            Exit::Refused,
            format!("fencing is not proven on {failures} of {} nodes", pods.len()),
        )
        .hint("grant no ticket to this site until it is")),
    }
}

impl<'a> NodePod<'a> {
    fn of(pod: &'a Value) -> Option<Self> {
        let name = pod["metadata"]["name"].as_str()?;
        let namespace = pod["metadata"]["namespace"].as_str()?;
        let classes =
            pod["metadata"]["annotations"]["sitegate.internal/runtime-classes"].as_str().unwrap_or_default();
        Some(Self { name, namespace, node: pod["spec"]["nodeName"].as_str()?, spec: &pod["spec"], classes })
    }

    /// Tests the default runtime, and each class that can run on this node.
    fn test(&self) -> Result<String, String> {
        let mut proof = self.test_class(None)?;
        let labels = get(&["node", self.node])?["metadata"]["labels"].take();
        for class in self.classes.split(',').filter(|class| !class.is_empty()) {
            let selector = get(&["runtimeclass", class])?["scheduling"]["nodeSelector"].take();
            if selector.as_object().into_iter().flatten().all(|(key, value)| labels[key] == *value) {
                self.test_class(Some(class))
                    .map_err(|why| format!("with the runtime class {class}, {why}"))?;
                proof += &format!("; likewise with {class}");
            }
        }
        Ok(proof)
    }

    fn test_class(&self, class: Option<&str>) -> Result<String, String> {
        self.delete_canary()?;
        self.step("start")?;
        self.kubectl(&["create", "--filename=-"], &self.canary(class).to_string())?;
        let ungate = r#"[{"op": "remove", "path": "/spec/schedulingGates"}]"#;
        self.kubectl(&["patch", "pod", &self.canary_name(), "--type=json", "--patch", ungate], "")?;
        let running = |container: &Value| container["state"]["running"].is_object();
        let first = self.wait_for("the canary has not started", running)?["containerID"].clone();
        self.step("fence")?;
        let has_restarted = |container: &Value| running(container) && container["containerID"] != first;
        let was_refused = |container: &Value| {
            matches!(
                container["state"]["waiting"]["reason"].as_str(),
                Some("CreateContainerError" | "RunContainerError")
            )
        };
        let last = self
            .wait_for("the canary has outlived its fence, or kubelet has not tried to restart it", |it| {
                has_restarted(it) || was_refused(it)
            })?;
        if has_restarted(&last) {
            return Err("the canary was killed, and kubelet has started it again".to_owned());
        }
        Ok("the canary was killed, and kubelet cannot start it again".to_owned())
    }

    /// Returns the status of the canary's container.
    fn wait_for(&self, failure: &str, holds: impl Fn(&Value) -> bool) -> Result<Value, String> {
        let began = Instant::now();
        while began.elapsed() < KUBELET_WITHIN {
            let pod = get(&["--namespace", self.namespace, "pod", &self.canary_name()])?;
            if let Some(container) = pod.pointer("/status/containerStatuses/0").filter(|it| holds(it)) {
                return Ok(container.clone());
            }
            std::thread::sleep(LOOK_EVERY);
        }
        Err(format!(
            "{failure} within {KUBELET_WITHIN:?}; see `kubectl get events --namespace {}`",
            self.namespace
        ))
    }

    fn step(&self, step: &str) -> Result<String, String> {
        self.kubectl(&["exec", self.name, "--", PROGRAM, "canary", step], "")
    }

    fn delete_canary(&self) -> Result<String, String> {
        self.kubectl(&["delete", "pod", &self.canary_name(), "--ignore-not-found", "--timeout=60s"], "")
    }

    fn canary_name(&self) -> String {
        format!("{}-canary", self.name)
    }

    /// The canary's manifest. It uses the node pod's image, and is bound to the node by the same affinity.
    fn canary(&self, class: Option<&str>) -> Value {
        let Self { spec, .. } = self;
        json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": { "name": self.canary_name(), "labels": { TICKET_KEY: CANARY } },
            "spec": {
                "schedulingGates": [{ "name": TICKET_KEY }],
                "affinity": spec["affinity"], "tolerations": spec["tolerations"], "imagePullSecrets": spec["imagePullSecrets"],
                "automountServiceAccountToken": false, "runtimeClassName": class,
                "securityContext": { "runAsUser": 65534, "runAsNonRoot": true, "seccompProfile": { "type": "RuntimeDefault" } },
                "containers": [{
                    "name": "canary", "image": spec["containers"][0]["image"], "command": [PROGRAM, "canary", "sing"],
                    "securityContext": { "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] } },
                    "volumeMounts": [{ "name": "ticket", "mountPath": "/run/ticket" }],
                }],
                "volumes": [{
                    "name": "ticket", "csi": { "driver": CSI_DRIVER, "readOnly": true, "volumeAttributes": { "ticket": CANARY } },
                }],
            },
        })
    }

    fn kubectl(&self, arguments: &[&str], input: &str) -> Result<String, String> {
        kubectl(&[&["--namespace", self.namespace], arguments].concat(), input)
    }
}

fn get(arguments: &[&str]) -> Result<Value, String> {
    let text = kubectl(&[&["get", "--output=json", "--request-timeout=30s"], arguments].concat(), "")?;
    serde_json::from_str(&text).map_err(|error| format!("cannot understand kubectl: {error}"))
}

fn kubectl(arguments: &[&str], input: &str) -> Result<String, String> {
    let run = || {
        let mut command = Command::new("kubectl");
        let mut child = command
            .args(arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()?;
        // If kubectl has exited already, its own message gives the reason.
        let _ = child.stdin.take().map(|mut stdin| stdin.write_all(input.as_bytes()));
        child.wait_with_output()
    };
    let output = run().map_err(|error| format!("cannot run kubectl: {error}"))?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() {
        Ok(text(&output.stdout))
    } else {
        Err(format!("kubectl: {}", text(&output.stderr)))
    }
}
