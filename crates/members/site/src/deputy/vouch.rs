//! Nodes vouch for each other: a node that no longer reaches the seat asks the others, through the cluster
//! manager, how long the leases are valid.
//!
//! A node that reaches the seat answers from its own deadlines, and the answer counts from the time of the
//! question. So no deadline is later than the seat's. A node that is cut off from its cluster gets no answer,
//! and fences.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::PathBuf;
use std::time::Duration;

use sitegate_config::Configuration;
use sitegate_fence_client::Client;
use sitegate_fence_client::status::{ResourceState, Status};
use sitegate_fence_client::wire::{Extension, Incarnation, Name, Now, Span, Token, Whose};
use sitegate_mutant::planted;
use sitegate_protocol::Drift;
use sitegate_sans_io::deputy::deadline;
use tokio::sync::watch::Receiver;
use tokio::time::{Instant, MissedTickBehavior, interval};
use tracing::{info, warn};

use super::cluster::{Cluster, Topic};
use super::error::DeputyError;
use crate::plans::spans_cluster;

/// The shortest pause between checks. The pause is an eighth of the shortest lease, within this limit and the
/// next.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// After this many pauses without a reply, the seat or another node counts as silent.
const PATIENCE: u32 = 2;

/// The remaining time of each of a node's leases, by the lease's hash.
type Left = BTreeMap<u64, Span>;

/// The leases whose deadlines this node mirrors from the seat.
fn kept(mine: &Status) -> impl Iterator<Item = (&Name, Token, Incarnation, Span)> {
    mine.resources.iter().filter(spans_cluster).filter_map(|resource| match resource.state {
        ResourceState::Armed { token, incarnation, deadline, .. } => {
            Some((&resource.name, token, incarnation, deadline.remaining(mine.now)))
        }
        _ => None,
    })
}

/// Nodes of different versions may hash differently: then they do not vouch for each other.
fn hash(name: &Name, token: Token) -> u64 {
    let mut hasher = DefaultHasher::new();
    name.as_str().hash(&mut hasher);
    if !planted!(VouchedForOthers) {
        token.0.hash(&mut hasher);
    }
    hasher.finish()
}

/// The answer to all `questions`. Each node identifies its question by the time at which it asked.
fn answer(questions: &BTreeMap<String, u64>, mine: &Status, leases_max: usize) -> String {
    let to: Vec<String> = questions.iter().map(|(node, asked)| format!("{node}={asked}")).collect();
    let left = kept(mine).take(leases_max);
    let left: Vec<String> =
        left.map(|(name, token, _, left)| format!("{:x}={}", hash(name, token), left.as_nanos())).collect();
    format!("{};{}", to.join(" "), left.join(" "))
}

/// The remaining times in `answer`, if it answers the question that `me` published at `asked`.
fn answered(answer: &str, me: &str, asked: u64) -> Option<Left> {
    let (to, left) = answer.split_once(';')?;
    let question = format!("{me}={asked}");
    if !to.split(' ').any(|word| word == question) {
        return None;
    }
    let one = |word: &str| {
        let (tenure, left) = word.split_once('=')?;
        Some((u64::from_str_radix(tenure, 16).ok()?, Span::from_nanos(left.parse().ok()?)))
    };
    Some(left.split(' ').filter_map(one).collect())
}

/// Extends this node's leases by the times that are `left` at another node, counted from `asked`.
fn extensions(asked: Now, left: &Left, mine: &Status, drift: Drift) -> BTreeMap<Incarnation, Vec<Extension>> {
    let mut together = BTreeMap::<_, Vec<_>>::new();
    for (name, token, incarnation, _) in kept(mine) {
        if let Some(left) = left.get(&hash(name, token)) {
            together.entry((incarnation, *left)).or_default().push((name.clone(), token));
        }
    }
    let mut extensions = BTreeMap::<_, Vec<_>>::new();
    for ((incarnation, left), tenures) in together {
        let extension = Extension { deadline: deadline(asked, left, drift), whose: Whose::Together(tenures) };
        extensions.entry(incarnation).or_default().push(extension);
    }
    extensions
}

pub(super) struct Voucher<C> {
    cluster: C,
    fence_socket: PathBuf,
    every: Duration,
    drift: Drift,
    /// When this node last had a reply from the seat.
    heard: Receiver<Option<Instant>>,
    /// When this node published its question.
    asked: Option<Now>,
    /// The last question of each node that this one has answered.
    answered: BTreeMap<String, u64>,
    is_vouched_for: bool,
}

impl<C: Cluster> Voucher<C> {
    pub(super) fn new(
        cluster: C,
        configuration: &Configuration,
        drift: Drift,
        heard: Receiver<Option<Instant>>,
    ) -> Self {
        let shortest = configuration.formation.tickets.values().map(|terms| terms.expire).min();
        Self {
            cluster,
            fence_socket: configuration.local.fence_socket.clone(),
            every: shortest.map_or(PAUSE_MAX, |expire| (expire / 8).clamp(PAUSE_MIN, PAUSE_MAX)),
            drift,
            heard,
            asked: None,
            answered: BTreeMap::new(),
            is_vouched_for: false,
        }
    }

    /// Asks and answers, for ever.
    pub(super) async fn vouch(mut self) {
        let mut ticks = interval(self.every);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut trouble = None;
        loop {
            ticks.tick().await;
            let why = self.turn().await.err().map(|error| error.to_string());
            if let Some(why) = why.as_ref().filter(|why| trouble.as_ref() != Some(*why)) {
                warn!("the nodes of this cluster cannot vouch for each other: {why}");
            }
            trouble = why;
        }
    }

    fn hears_seat(&self) -> bool {
        self.heard.borrow().is_some_and(|at| at.elapsed() < PATIENCE * self.every)
    }

    async fn turn(&mut self) -> Result<(), DeputyError> {
        let mut questions = self.cluster.read(Topic::Question).await.map_err(DeputyError::cluster)?;
        if questions.is_empty() && self.hears_seat() {
            return Ok(());
        }
        let client = Client::open(&self.fence_socket).await?;
        let mine = client.status().await?;
        let Some(me) = mine.node.as_deref() else { return Ok(()) };
        if !self.hears_seat() {
            return if mine.deputy { self.ask(&client, me, &mine).await } else { Ok(()) };
        }
        self.asked = None;
        self.is_vouched_for = false;
        if questions.remove(me).is_some() {
            self.cluster.withdraw(Topic::Question).await.map_err(DeputyError::cluster)?;
        }
        let questions = questions.into_iter().filter_map(|(node, asked)| Some((node, asked.parse().ok()?)));
        let questions: BTreeMap<String, u64> = questions.collect();
        if questions != self.answered {
            let answer = answer(&questions, &mine, C::LEASES_MAX);
            self.cluster.publish(Topic::Answer, &answer).await.map_err(DeputyError::cluster)?;
            self.answered = questions;
        }
        Ok(())
    }

    /// Applies the answers of other nodes, and publishes a new question.
    async fn ask(&mut self, client: &Client, me: &str, mine: &Status) -> Result<(), DeputyError> {
        if let Some(asked) = self.asked {
            let answers = self.cluster.read(Topic::Answer).await.map_err(DeputyError::cluster)?;
            let left = answers.values().find_map(|answer| answered(answer, me, asked.boot.0));
            let waits =
                Duration::from_nanos(mine.now.boot.since(asked.boot).as_nanos()) < PATIENCE * self.every;
            match left {
                // The seat may have sent newer deadlines meanwhile.
                Some(_) if self.hears_seat() => return Ok(()),
                Some(left) => self.renew(client, extensions(asked, &left, mine, self.drift)).await?,
                None if waits => return Ok(()),
                None => {}
            }
        }
        if kept(mine).next().is_none() {
            return Ok(());
        }
        self.asked = Some(mine.now);
        self.cluster
            .publish(Topic::Question, &mine.now.boot.0.to_string())
            .await
            .map_err(DeputyError::cluster)
    }

    async fn renew(
        &mut self,
        client: &Client,
        all: BTreeMap<Incarnation, Vec<Extension>>,
    ) -> Result<(), DeputyError> {
        for (incarnation, extensions) in all {
            client.extend(incarnation, extensions).await?;
            if !self.is_vouched_for {
                info!("the active node is unreachable from here; another node vouches for the leases");
            }
            self.is_vouched_for = true;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use sitegate_fence_client::wire::Deadline;

    use super::*;
    use crate::deputy::fixture::{CLUSTER_LEVEL, armed, at, status};

    const SECOND: u64 = 1_000_000_000;

    /// A node at this time, with a deadline for a token.
    fn node(now_s: u64, token: u64, until_s: u64) -> Status {
        let deadline = Deadline::after(at(0), Span::from_secs(until_s));
        status(at(now_s * SECOND), armed(token, deadline), CLUSTER_LEVEL)
    }

    /// The extensions that a node which asked at 50 s derives from another node's answer.
    fn extended(answering: &Status) -> Vec<Extension> {
        let asked = at(50 * SECOND);
        let questions = [("paris2".to_owned(), asked.boot.0), ("paris3".to_owned(), 7)].into();
        let text = answer(&questions, answering, usize::MAX);
        assert_eq!((answered(&text, "paris1", asked.boot.0), answered(&text, "paris2", 51)), (None, None));
        let left = answered(&text, "paris2", asked.boot.0).unwrap();
        let drift = Drift::from_ppm(1000).unwrap();
        extensions(asked, &left, &node(53, 7, 54), drift).into_values().flatten().collect()
    }

    #[test]
    fn node_vouches_only_for_deadlines_that_it_tracks() {
        let [extension] = &extended(&node(900, 7, 905))[..] else { panic!("one tenure") };
        assert_eq!(extension.whose, Whose::Together(vec![(Name::new("db").unwrap(), Token(7))]));
        // The time counts from the question, less the allowance for clock drift.
        let latest = Deadline::after(at(50 * SECOND), Span::from_secs(5));
        assert!(extension.deadline.no_later_than(latest) && latest.remaining(at(54 * SECOND)) > Span::ZERO);
        assert_eq!(extended(&node(900, 8, 905)), []);
        assert_eq!(extended(&status(at(0), ResourceState::Unarmed, CLUSTER_LEVEL)), []);
    }

    #[test]
    fn a_malformed_answer_extends_nothing() {
        for odd in ["", ";", "paris2=5", "paris2=5;x=1", "paris2=5;=", "paris2=5;5=x"] {
            assert!(answered(odd, "paris2", 5).is_none_or(|left| left.is_empty()), "{odd}");
        }
    }
}
