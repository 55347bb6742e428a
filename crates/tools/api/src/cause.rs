//! Problems, grouped by their causes.

use std::collections::BTreeMap;

use crate::problem::{Problem, Severity};

/// A problem that follows from no other, and those that follow from it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cause<'p> {
    /// The problem that explains the others.
    pub problem: &'p Problem,
    /// The problems that follow from it, in their original order.
    pub consequences: Vec<&'p Problem>,
}

impl<'p> Cause<'p> {
    /// Groups `problems`. Each group takes the place of its first problem, so the most urgent still comes first.
    #[must_use]
    pub fn all(problems: &'p [Problem]) -> Vec<Self> {
        let roots = problems.iter().enumerate().filter(|(_, it)| it.caused_by.is_none());
        let roots: BTreeMap<&String, usize> = roots.map(|(index, it)| (&it.occurrence, index)).collect();
        let mut places = BTreeMap::new();
        let mut causes = Vec::new();
        for (index, problem) in problems.iter().enumerate() {
            let root = problem.caused_by.as_ref().and_then(|it| roots.get(it)).copied().unwrap_or(index);
            let place = *places.entry(root).or_insert_with(|| {
                causes.push(Self { problem: &problems[root], consequences: Vec::new() });
                causes.len() - 1
            });
            causes[place].consequences.extend((root != index).then_some(problem));
        }
        causes
    }

    /// The cause and its consequences.
    pub fn problems(&self) -> impl Iterator<Item = &'p Problem> {
        [self.problem].into_iter().chain(self.consequences.iter().copied())
    }

    /// The worst severity among them.
    #[must_use]
    pub fn severity(&self) -> &'p Severity {
        self.problems()
            .map(|it| &it.severity)
            .find(|it| **it != Severity::Warning)
            .unwrap_or(&self.problem.severity)
    }
}
