use super::*;
use crate::backends::agent::fixture::script;

/// A time limit that is generous even on a busy machine.
const SOON: Duration = Duration::from_secs(30);

#[test]
fn agent_metadata_is_parsed() {
    // Shortened from the shape that fence_apc 4.12 prints.
    let text = r#"<?xml version="1.0" ?>
<resource-agent name="fence_apc" shortdesc="Fence agent for APC over telnet/ssh" >
<longdesc>a &lt; b</longdesc>
<parameters>
	<parameter name="action" unique="0" required="1">
		<content type="string" default="reboot"  />
	</parameter>
	<parameter name="ip" unique="0" required="1" obsoletes="ipaddr"><content type="string"  /></parameter>
	<parameter name="ipaddr" unique="0" required="1" deprecated="1"><content type="string"  /></parameter>
	<parameter name="cmd_prompt" required="1"><content type="string" default="['&gt;']"  /></parameter>
</parameters>
<actions>
	<action name="on" automatic="0"/>
	<action name="off" />
	<action name="status" />
</actions>
</resource-agent>"#;
    let metadata = Metadata::parse(text).unwrap();
    let required: Vec<_> =
        metadata.parameters.iter().filter(|(_, p)| p.required).map(|(n, _)| n.as_str()).collect();
    assert_eq!(required, ["ip"]);
    assert_eq!(metadata.actions, ["off", "on", "status"].map(str::to_owned).into());
    for name in ["ip", "ipaddr"] {
        assert_eq!(metadata.names(name), ["ip", "ipaddr"].into());
    }
    assert_eq!(metadata.names("cmd_prompt"), ["cmd_prompt"].into());
}

#[test]
fn invalid_description_is_rejected() {
    let bomb = "<!DOCTYPE x [<!ENTITY a \"aaaa\"><!ENTITY b \"&a;&a;\">]><resource-agent name=\"&b;\"/>";
    let many = format!("<resource-agent>{}</resource-agent>", "<a/>".repeat(100_000));
    let deep = format!("<resource-agent>{}", "<a>".repeat(300_000));
    for (text, why) in [
        ("", "document"),
        ("Traceback (most recent call last):", ""),
        ("<html/>", "begins with <html>"),
        (bomb, "DTD"),
        (many.as_str(), "nodes"),
        (deep.as_str(), "more than 32 deep"),
    ] {
        let error = Metadata::parse(text).unwrap_err();
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn missing_metadata_is_explained() {
    let dir = tempfile::tempdir().unwrap();
    for (body, why) in [
        ("echo 'No module named pexpect' >&2; exit 1", "exited with code 1; output: No module named pexpect"),
        ("kill -9 $$", "signal: 9"),
        ("echo '<html/>'", "invalid metadata: it begins with <html>"),
        ("printf '\\377'", "metadata that is not UTF-8"),
        ("yes", "more than 1048576 bytes"),
        ("yes >&2", "did not return its metadata in time"),
        ("sleep 3600", "did not return its metadata in time"),
    ] {
        let within = if why.contains("in time") { Duration::from_millis(300) } else { SOON };
        let program = script(dir.path(), "fence_x", body);
        let error = Metadata::ask(Path::new(&program), within).unwrap_err().to_string();
        assert!(error.contains(why), "{body}: {error}");
    }
    let error = Metadata::ask(&dir.path().join("absent"), SOON).unwrap_err().to_string();
    assert!(error.contains("does not exist"), "{error}");
}

#[test]
fn leftover_agent_processes_are_not_awaited() {
    let dir = tempfile::tempdir().unwrap();
    // The background process holds the pipes, and is killed with the group.
    let body = "read -r asked; sleep 3600 & echo \"<resource-agent name='$asked'><actions><action name='off'/></actions></resource-agent>\"";
    let program = script(dir.path(), "fence_x", body);
    let began = Instant::now();
    let metadata = Metadata::ask(Path::new(&program), SOON * 10).unwrap();
    assert!(began.elapsed() < SOON);
    assert_eq!(metadata.actions, ["off".to_owned()].into());
}
