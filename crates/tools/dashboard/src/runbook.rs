//! The runbooks, embedded so that the page can show them without a network.

const RUNBOOKS: &str = include_str!("../../../../docs/runbooks.md");

/// The Markdown under the heading that is a problem's `id`.
pub(crate) fn find(id: &str) -> Option<String> {
    section(RUNBOOKS, id)
}

fn section(page: &str, title: &str) -> Option<String> {
    let mut in_code = false;
    let mut lines = page.lines().map(|line| {
        in_code ^= line.trim_start().starts_with("```");
        let level = line.bytes().take_while(|byte| *byte == b'#').count();
        (line, (level > 0 && !in_code).then_some(level))
    });
    let (_, level) =
        lines.find(|(line, level)| level.is_some() && line.trim_matches(['#', ' ', '`']) == title)?;
    let body = lines.take_while(|(_, next)| next.is_none() || *next > level);
    Some(body.map(|(line, _)| line).collect::<Vec<_>>().join("\n").trim().to_owned())
}

#[cfg(test)]
mod tests {
    use sitegate_api::ProblemId;

    use super::*;

    #[test]
    fn every_problem_has_a_runbook() {
        // Only members before 0.2.0 raise the one that is left out.
        for id in ProblemId::KNOWN.iter().filter(|id| **id != ProblemId::ConfigFileOutdated.as_str()) {
            assert!(find(id).is_some_and(|text| !text.is_empty()), "{id}");
        }
    }

    #[test]
    fn a_section_includes_its_subsections_and_root_prompts() {
        let page = "# Runbooks\n## a\none\n```console\n# b\n```\n### More\ntwo\n## `b`\nthree\n";
        assert_eq!(section(page, "a").unwrap(), "one\n```console\n# b\n```\n### More\ntwo");
        assert_eq!(section(page, "b").unwrap(), "three");
        assert_eq!(section(page, "c"), None);
    }
}
