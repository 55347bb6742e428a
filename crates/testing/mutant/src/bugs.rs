//! The list of bugs, and the one that is planted. Only mutant builds contain this file.

use core::sync::atomic::{AtomicUsize, Ordering};
use std::sync::Once;

/// Names the bug to plant.
const VARIABLE: &str = "SITEGATE_MUTANT";

macro_rules! mutants {
    (simulated { $($mutant:ident = $name:literal: $bug:literal;)* } tested { $($tested:ident = $tested_name:literal: $tested_bug:literal;)* }) => {
        mutants!(all $($mutant = $name: $bug;)* $($tested = $tested_name: $tested_bug;)*);

        impl Mutant {
            /// Whether the simulator runs the code that the bug breaks. Otherwise a test of the program finds
            /// it.
            #[must_use]
            pub const fn is_simulated(self) -> bool {
                !matches!(self, $(Self::$tested)|*)
            }
        }
    };
    (all $($mutant:ident = $name:literal: $bug:literal;)*) => {
        /// One planted bug.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Mutant {
            $(#[doc = $bug] $mutant,)*
        }

        impl Mutant {
            /// All bugs.
            pub const ALL: &[Self] = &[$(Self::$mutant,)*];

            /// The bug's name.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$mutant => $name,)* }
            }

            /// A description of the bug.
            #[must_use]
            pub const fn bug(self) -> &'static str {
                match self { $(Self::$mutant => $bug,)* }
            }
        }
    };
}

mutants! {
    simulated {
        // Leases.
        AckFromReceipt = "ack-from-receipt": "a lease counts from when an ack was received, not from when its heartbeat was sent";
        VoteFromLastAttempt = "vote-from-last-attempt": "a vote's base is the last sending of its proposal, whichever it answers";
        HolderIgnoresDrift = "holder-ignores-drift": "the holder counts the whole of E";
        GuardIgnoresDrift = "guard-ignores-drift": "a guard counts E + A on a clock that may be fast";
        GuardIgnoresAcquireAfter = "guard-ignores-acquire-after": "a guard ends with E: no time to fence";
        DeadlineNeedsBothClocks = "deadline-needs-both-clocks": "a deadline has passed only when both clocks say so";
        GuardNeedsOneClock = "guard-needs-one-clock": "a guard is over when one clock says so";
        GuardForgottenAtStart = "guard-forgotten-at-start": "a restarted acceptor guards no lease";
        GuardNotRenewed = "guard-not-renewed": "heartbeats renew nothing at the acceptor";
        GuardIgnored = "guard-ignored": "a candidate is promised during another's lease";
        ReleaseCountsAsRival = "release-counts-as-rival": "the target of a move backs off after the release has outbid it";
        ReleasedLeaseAwaited = "released-lease-awaited": "a candidate that a release has outbid waits for the end of the released lease";
        OfferNotChecked = "offer-not-checked": "a site agrees to the move of a manual ticket without running its check";
        WillingByOldCheck = "willing-by-old-check": "a site agrees to a move by a check that passed many seconds ago";
        PausedHandedOver = "paused-handed-over": "a holder gives a paused ticket up for a site that may not take it";
        RestartedUnchecked = "restarted-unchecked": "a service restarts in place although its repeated check before acquiring still fails";
        StaleConfigurationAcquires = "stale-configuration-acquires": "A site acquires although a promise reports a newer configuration than its own.";
        NewestDataReleased = "newest-data-released": "a holder that has crashed releases replicated data to the preferred site";
        LapseOverlooked = "lapse-overlooked": "a site that has only lacked quorum releases its ticket, and waits for better ranks";
        OutageMovesTicket = "outage-moves-ticket": "a site that regains quorum races the last holder";
        DeafSiteOutbids = "deaf-site-outbids": "a site that hears no quorum keeps raising its ballot, and delays the failover";
        BlipCountsAsTakeover = "blip-counts-as-takeover": "taking a ticket back after a lack of quorum counts towards takeover-limit";
        AdoptedValueGuardedFromStart = "adopted-value-guarded-from-start": "a member that trusts its disk guards a newer lease from its own start";
        HolderGetsHeadStart = "holder-gets-head-start": "a grant to the holder delays its successor";
        SelfRenewsUnchosen = "self-renews-unchosen": "a lone holder renews by itself before `confirmed` is chosen";
        SelfRenewsAfterTimedAccept = "self-renews-after-timed-accept": "a holder renews by itself until `timed` is chosen";
        SelfRenewsAfterRestart = "self-renews-after-restart": "a holder that has resumed renews by itself, whatever it has chosen";
        SeatSelfRenews = "seat-self-renews": "a site of several nodes renews by itself";
        SelfRenewsUnrecorded = "self-renews-unrecorded": "a holder renews by itself under a `confirmed` lease that states a deadline";
        ManualHolderReplaced = "manual-holder-replaced": "a reinstalled site withdraws the claim of a manual ticket that its old host may run";
        AttestedClaimKept = "attested-claim-kept": "an attestation of a manual ticket stays in force although its holder is back";
        LoneHolderReadmitted = "lone-holder-readmitted": "the receipt of a reinstalled site ends what its old host runs alone";
        LeavesWithoutReceipt = "leaves-without-receipt": "a holder begins a failback although it could give no receipt";
        DroppedTargetAwaited = "dropped-target-awaited": "the last holder waits for the target of a move that has refused the ticket";
        ReturnIsTakeover = "return-is-takeover": "`auto` prerequisites keep the last holder from resuming a ticket";
        SilentNodeAwaited = "silent-node-awaited": "a timed holder renews its lease for ever while it waits for a silent node";
        ResetWithoutHandOver = "reset-without-hand-over": "a failed stop resets the host before its other tickets are handed over";
        DrillNeverEnds = "drill-never-ends": "a holder waits for ever for a successor in a drill";
        ForecastCountsLostVote = "forecast-counts-lost-vote": "a forecast counts the vote of the member that is lost";
        PageNumberReused = "page-number-reused": "a new incident pages under the id of an earlier one";
        ForecastAwaitsAttestation = "forecast-awaits-attestation": "a forecast says that no site takes a timed ticket over";
        DryRunOverlooksPause = "dry-run-overlooks-pause": "a dry run accepts a grant or move of a paused ticket";
        FailedDrillGoesOn = "failed-drill-goes-on": "another site takes over in a drill although the holder's service has not stopped";
        StrayReleased = "stray-released": "a site acts on a receipt although `status` has found the service running since";
        VoidPlanTimed = "void-plan-timed": "other sites take over by the clock from a site whose plan proves nothing";
        VoidReceiptReleased = "void-receipt-released": "a site releases a ticket with the receipt of a plan that proves nothing";
        UnseenTenureTrusted = "unseen-tenure-trusted": "a roll from a backup vouches for a tenure that it has never seen";
        AttestsLaterToken = "attests-later-token": "an attestation for one token covers a later tenure";
        RevokesLaterToken = "revokes-later-token": "a revoke for one token ends a later tenure";
        StopAwaited = "stop-awaited": "a revoke without a stop waits for the stop hook that runs already";
        StopSkippedAgain = "stop-skipped-again": "a plain revoke skips the stop hook because one before the last grant did";
        RestOutlastsCheck = "rest-outlasts-check": "a site rests for all of check-hold, although its check passes again";
        RestBounces = "rest-bounces": "a check that always passes lets a ticket bounce until it is paused";
        RestingNeverTakes = "resting-never-takes": "a resting site leaves a ticket that no other site takes";
        RestingTakesBack = "resting-takes-back": "a resting site takes a ticket back before its successor has had time";
        LeaseByFewer = "lease-by-fewer": "a lease needs one base less than a majority";
        AckFromOldState = "ack-from-old-state": "an ack during a commit lists what was supported before it";
        AckFromNewState = "ack-from-new-state": "an ack lists what is not committed yet";
        AckForLaterSupport = "ack-for-later-support": "an ack counts for tickets that came to the set after it";
        CohortUnsupported = "cohort-unsupported": "a tenure joins a cohort that an acceptor supports without it";
        CohortFloorKept = "cohort-floor-kept": "acks renew a tenure in a cohort that came to the acceptor's set after them";
        CohortJoinedEarly = "cohort-joined-early": "a tenure joins a cohort that has another deadline";
        CohortNotLeft = "cohort-not-left": "a tenure stays in its cohort although an acceptor supports it no more";
        AckForOtherBallot = "ack-for-other-ballot": "an ack counts whatever ballot is in force";
        DigestCountsChanges = "digest-counts-changes": "a counter of changes in the place of the digest";
        DigestNotCompared = "digest-not-compared": "an ack counts whatever its digest";
        MirrorKeptOverRestart = "mirror-kept-over-restart": "a mirror outlives its acceptor's process";
        LifeNotCounted = "life-not-counted": "heartbeats of a site's new life renew what its old one held";
        ListingFromReceipt = "listing-from-receipt": "a page of a listing renews from when it was received";
        ListAskRenewsNothing = "list-ask-renews-nothing": "an acceptor's guards do not count from a question for a listing";
        ListAskWhileSuspended = "list-ask-while-suspended": "a suspended site's questions for listings renew";
        ShrunkExpireUntold = "shrunk-expire-untold": "a smaller E is agreed before the fence daemon knows";
        HeartbeatWhileSuspended = "heartbeat-while-suspended": "a suspended site sends heartbeats and not pings";
        DiskNotWatched = "disk-not-watched": "heartbeats go on while the disk stands still";
        FenceNotWatched = "fence-not-watched": "heartbeats go on while the fence daemon does not answer";
        MergedOrdersOwed = "merged-orders-owed": "of two deadlines that were ordered before the first was answered, one stays owed for ever";
        QueueOwed = "queue-owed": "a fence daemon that has much to do is taken for one that does not answer";
        OrderNotRepeated = "order-not-repeated": "deadlines whose request has failed are not ordered again while that suspends heartbeats";
        // Registers and rounds.
        PromiseNotWritten = "promise-not-written": "an acceptor keeps its promises in memory";
        VoteBeforeCommit = "vote-before-commit": "a vote leaves before its commit has ended";
        PromiseBeforeCommit = "promise-before-commit": "a promise leaves before its commit has ended";
        AcceptBeforeOwnPromise = "accept-before-own-promise": "a proposal leaves before its proposer's own promise is durable";
        BallotUsedAgain = "ballot-used-again": "a proposer takes the ballot of its last promise again";
        TwoValues = "two-values": "a repeated proposal carries another value";
        LowestValue = "lowest-value": "a proposer takes over the value of the lowest ballot";
        AcceptBelowPromise = "accept-below-promise": "an acceptor accepts below what it has promised";
        PromiseBelowPromise = "promise-below-promise": "an acceptor promises a ballot below an older promise";
        OldAcceptCounts = "old-accept-counts": "a late duplicate of an old accept takes the place of a newer one";
        RecoveredPromiseAnswered = "recovered-promise-answered": "a promise known from a recovery is given again";
        AdoptedIsVote = "adopted-is-vote": "a value that was only learnt counts as a vote for it";
        MajorityIsHalf = "majority-is-half": "half of the members make a majority";
        ReplyToAnother = "reply-to-another": "a reply to another process of this member counts";
        VoteOfAnotherLife = "vote-of-another-life": "a vote of a process that has ended since counts";
        LeapNotChecked = "leap-not-checked": "a round far above all that was seen is answered";
        // Lost or stale state.
        ProofNotAsked = "proof-not-asked": "a disk is believed to be whole, whatever the proof says";
        RollbackNotSeen = "rollback-not-seen": "nobody says that a member has forgotten";
        RecoversTwice = "recovers-twice": "a member that has recovered starts again when a late word of an earlier life arrives";
        ReportedHidesRollback = "reported-hides-rollback": "a member that learns of a life from others does not compare that life's commits with earlier ones";
        RecoveryFromFewer = "recovery-from-fewer": "a member recovers from one peer too few";
        UnsureRecoveryPeer = "unsure-recovery-peer": "a recovering member counts a peer whose own state may be stale";
        StaleCounted = "stale-counted": "a member with an older disk counts among those that have all answered";
        RecoveryWithoutDoubt = "recovery-without-doubt": "after a recovery an old vote of one's own still counts";
        OutsiderCounted = "outsider-counted": "a member with an identity that is not the formation's votes";
        BootstrapByMajority = "bootstrap-by-majority": "a majority bootstraps without the rest";
        BootstrapByOne = "bootstrap-by-one": "a member votes when only one other has reached every member";
        ConfirmedNotAskedAgain = "confirmed-not-asked-again": "a bootstrapping member stops asking those that have confirmed its list";
        DiskBeforeBootstrap = "disk-before-bootstrap": "a disk from before the bootstrap votes once it learns of the formation";
        SettlingSkipped = "settling-skipped": "a readmitted member votes at once";
        ReadmittedByHalf = "readmitted-by-half": "half of the members readmit one";
        OldIdentityRemembered = "old-identity-remembered": "what is known of a replaced identity's lives stays";
        RoundOutlivesEpoch = "round-outlives-epoch": "what was said for a round and has not left is said in the epoch that ended it";
        EpochByOwnVote = "epoch-by-own-vote": "an epoch is told with the ballot of an own vote that only confirms it";
        EpochBeforeCommit = "epoch-before-commit": "a new epoch is spoken of before it is durable";
        SpeaksWhenOver = "speaks-when-over": "a process that found out that it has forgotten still sends";
        // Tickets and their fencing.
        TokenUsedAgain = "token-used-again": "a tenure takes the token of the one before";
        TakesOwnUnfenced = "takes-own-unfenced": "a site takes its own lost ticket again without a receipt";
        ReleasesUnfenced = "releases-unfenced": "a ticket is released once its fencing is ordered";
        ConfirmedNotAwaited = "confirmed-not-awaited": "a confirmed ticket is taken over without a receipt";
        WritesOffOwn = "writes-off-own": "a site settles its own tenure as waited for";
        ResumesLate = "resumes-late": "a tenure is resumed after its deadline";
        SilenceOfFormerHolder = "silence-of-former-holder": "a candidate waits for the silence of a site that has given the ticket up";
        ClaimRevoked = "claim-revoked": "a revoke by majority is done while a site holds the ticket as a manual one";
        ClaimNotAnnounced = "claim-not-announced": "a site starts a manual ticket before the other sites know of its claim";
        LostClaimRevived = "lost-claim-revived": "a readmitted site takes a manual ticket because others remember its old claim";
        WideningForgotten = "widening-forgotten": "a holder whose renewals were suspended no longer tries to win a member that does not support it";
        ClaimKeptBack = "claim-kept-back": "a site confirms a revoke by majority without reporting the claim that it knows of";
        TakenBesideMajority = "taken-beside-majority": "a site takes a manual ticket that another site has revoked by majority since";
        RoundOutlivesReload = "round-outlives-reload": "a site begins a lease after it has called the ticket a free, manual one";
        UnusedProposalKept = "unused-proposal-kept": "a site on standby does not free a lease that it proposed and never began";
        GrantUsedUp = "grant-used-up": "a proposal that was outbid counts as the tenure that a grant was for";
        GiftNotAwaited = "gift-not-awaited": "a site takes a ticket that was just granted to another, because that is slow";
        AwaitsLastHolder = "awaits-last-holder": "a site waits for the check of the site that has just given the ticket up";
        EffectsLate = "effects-late": "effects that a slow commit has overtaken are done all the same";
        ForeverHeld = "forever-held": "a holder does not look at its deadline";
        // Desired states.
        DesiredStateOverlooked = "desired-state-overlooked": "a holder that reads of a desired state which may not be chosen leaves it at that";
        DesiredStateForgotten = "desired-state-forgotten": "a desired state is lost once nobody remembers that it was chosen";
        ActsOnUnchosenDesiredState = "acts-on-unchosen-desired-state": "a site acts on a desired state that may get lost";
        RevokeConfirmedByRead = "revoke-confirmed-by-read": "a revoke is answered once it is written";
        RevokeNotWritten = "revoke-not-written": "a revoke is kept in memory";
        StandbyIgnored = "standby-ignored": "a standby between promise and accept is overlooked";
        ForbiddenAccepted = "forbidden-accepted": "an acceptor accepts a tenure that a desired state it knows forbids";
        UnmetOverlooked = "unmet-overlooked": "a site acquires a ticket although its attributes there forbid it";
        WriteIgnoresToken = "write-ignores-token": "an attribute is written whatever the writer's token is";
        WriteOnlyAsksForHolder = "write-only-asks-for-holder": "a write's token is compared with the ticket's lease, and not with the register's token";
        WriteIgnoresLease = "write-ignores-lease": "a write's token is compared with the register's token, and not with the ticket's lease";
        TokenLostByPlainWrite = "token-lost-by-plain-write": "a write without a token erases the register's token";
        WriteIgnoresVersion = "write-ignores-version": "an attribute is written whatever version the writer has read";
        WriteRefusedWithoutVote = "write-refused-without-vote": "a conditional write is refused on promises alone";
        OvertakenWriteRefused = "overtaken-write-refused": "a write that took effect and was overwritten is reported as refused";
        ForgottenWriteRefused = "forgotten-write-refused": "a write whose outcome the register has forgotten is reported as refused";
        AttributesReadLocally = "attributes-read-locally": "a quorum read returns the member's own copy";
        AttributesReadWithoutVote = "attributes-read-without-vote": "a quorum read returns a value that may never be chosen";
        TenureWithoutItsDesiredState = "tenure-without-its-desired-state": "an acceptor votes for a tenure that was proposed along with a desired state, and not for the desired state";
        WaitersForEver = "waiters-for-ever": "a site runs a round for a question that nobody asks any more";
        EarlierRoundConfirms = "earlier-round-confirms": "a round that began before a desired state confirms it";
        AnyAttestation = "any-attestation": "an attestation counts for later tenures too";
        AttestedUnheard = "attested-unheard": "a site that is heard is attested dead";
        FlapsForEver = "flaps-for-ever": "takeovers are not limited";
        // Manual tickets.
        OthersNotAsked = "others-not-asked": "a manual ticket is granted without asking the other sites";
        LateAnswerTaken = "late-answer-taken": "an answer to an earlier question counts for a grant of a manual ticket";
        LateErrandDone = "late-errand-done": "a grant of a manual ticket that comes late is done after a later revoke";
        ClaimNotKept = "claim-not-kept": "a site tells others that it holds a manual ticket, and does not write it down";
        // The pumps.
        LostRequestAwaited = "lost-request-awaited": "a request for deadlines that was lost with its connection is waited for";
        FailedRequestAwaited = "failed-request-awaited": "a request for deadlines that has failed is waited for";
        RefusedDeadlineTaken = "refused-deadline-taken": "a deadline that the fence daemon refuses is told as taken";
        UnknownCohortTaken = "unknown-cohort-taken": "a deadline is told as taken although the fence daemon does not know the cohort";
        ArmRefusalUntold = "arm-refusal-untold": "an arming that fails is not told";
        LineLossUntold = "line-loss-untold": "that the connection to the fence daemon is lost is not told";
        OneReceiptTold = "one-receipt-told": "of a ticket's receipts the first is told";
        KillBeforeWithdrawal = "kill-before-withdrawal": "a kill begins before the lease is withdrawn";
        UnprovenKillCounts = "unproven-kill-counts": "a kill counts although the lease could not be withdrawn";
        UnpublishedTold = "unpublished-told": "a deadline that could not be published is told as in force";
        EventsDuringCommit = "events-during-commit": "everything is handled while a commit runs";
        // Sites of several nodes.
        DeputyCountsFromAnswer = "deputy-counts-from-answer": "a deputy counts what is left of the seat's deadline from when it was told";
        RecoversBeside = "recovers-beside": "a member that has recovered is no later than one that was restarted on a disk left behind";
        GivenTooEarly = "given-too-early": "the store that a seat hands over lacks its last commits";
        GrantedUnarmed = "granted-unarmed": "a ticket is granted to a cluster with a node that does not keep its deadline";
        // Changes of members and configuration.
        NothingCarriedOver = "nothing-carried-over": "a change of voters counts as settled at once";
        ChangedWhileUnsettled = "changed-while-unsettled": "the voters change again before the last change is settled";
        SettledByOne = "settled-by-one": "a change is settled once one voter has carried the registers over";
        CarriedFromFewer = "carried-from-fewer": "a voter carries the registers over from less than a majority";
        OnlyLeasesCarried = "only-leases-carried": "free tickets are left out of the carry-over, so that their tokens go back";
        CarriedLeaseUnguarded = "carried-lease-unguarded": "a lease that is carried over is not guarded";
        PromisesLeftBehind = "promises-left-behind": "ballots after a change may be below those that were promised before it";
        OldVotesRecounted = "old-votes-recounted": "the votes of a former minority count as a choice once they are a majority";
        LearnerCounted = "learner-counted": "a learner counts towards quorums";
        LearnerAcquires = "learner-acquires": "a site that is leaving acquires tickets";
        PromotedAtOnce = "promoted-at-once": "a new member becomes a voter before it has caught up";
        SupportNotChecked = "support-not-checked": "the voters change although a lease would lack a majority of them";
        QuorumNotChecked = "quorum-not-checked": "a voter is removed although the rest that answer are no majority";
        HolderRetired = "holder-retired": "a site is retired while it holds a ticket";
        IdReused = "id-reused": "a new member gets the id of a retired one";
        RecoveryPeersOfNewVotersOnly = "recovery-peers-of-new-voters-only": "a member recovers from the new voters alone while a change is unsettled";
        NextVotersOverlooked = "next-voters-overlooked": "a member recovers in an epoch that it had left";
        RetirementForgotten = "retirement-forgotten": "a retired member does not write down that it is retired";
        RetiredHeard = "retired-heard": "frames of a retired member are taken, and it is not told";
        RetiredKeepsRunning = "retired-keeps-running": "a retired site does not fence its manual tickets";
        FileOverridesStore = "file-overrides-store": "a member takes its quorums from formation.toml although its store has other members";
        PurgedTokensReused = "purged-tokens-reused": "tokens begin again after a ticket's registers are purged";
        PurgedWithoutAll = "purged-without-all": "registers are purged while a member has not seen their final values";
        PurgedValueRevived = "purged-value-revived": "a restored disk brings back a value from before a purge";
        ApplyOverwrites = "apply-overwrites": "a configuration replaces a version that its author has not seen";
        RecoversBesideLiving = "recovers-beside-living": "survivors recover although they hear a member that was named dead";
        RecoversAtOnce = "recovers-at-once": "survivors recover without waiting for the longest lease";
        TokensStayAfterRecovery = "tokens-stay-after-recovery": "tokens after a recovery may be below those of the lost majority";
        AcquiresAfterRecovery = "acquires-after-recovery": "a survivor acquires a ticket before it is paused";
        // The deadman.
        DeadmanLate = "deadman-late": "the deadman fences half a second after the deadline";
        CohortOutlivesLeaver = "cohort-outlives-leaver": "the deadline of a cohort is set as if nobody had left it";
        DeadmanForgets = "deadman-forgets": "a restarted fence daemon fences nothing";
        LeaseCarriedOnLate = "lease-carried-on-late": "a restarted fence daemon carries a tenure on after its deadline";
        ArmsDuringFence = "arms-during-fence": "a resource is armed while it is being fenced";
        FencedOnTimeout = "fenced-on-timeout": "a fence level that does not end counts as done";
        FencedByFailure = "fenced-by-failure": "a fence level that fails counts as done";
        ReceiptBeforeCommit = "receipt-before-commit": "a receipt is told before it is durable";
        KillNotVerified = "kill-not-verified": "what a level left running is not looked for";
        StartsAfterReceipt = "starts-after-receipt": "a program on its way to exec does not look at its lease";
        ArmedBeforeCommit = "armed-before-commit": "an arming is told before it is durable";
        // Administrators' actions.
        MembersEdited = "members-edited": "a member starts with another member list than the formation was bootstrapped with";
        PlanInForceIgnored = "plan-in-force-ignored": "a lease gets an acquire-after that the fence plan in force does not fit";
        DeputyPlanIgnored = "deputy-plan-ignored": "acquire-after is shortened while a deputy may still use a longer plan";
        DeadlineTakenBack = "deadline-taken-back": "a shorter expire is agreed while a deputy may keep a later deadline";
        HeartbeatOutlastsLease = "heartbeat-outlasts-lease": "a longer heartbeat period applies to a lease that is too short for it";
        MoveBeatsRevoke = "move-beats-revoke": "a move of a manual ticket that has timed out undoes a later revoke";
        RevokeAsksHolderOnly = "revoke-asks-holder-only": "a manual ticket is reported free when its newest holder has given it up";
        SupersededClaimResumed = "superseded-claim-resumed": "a site restarts a manual ticket that was forced away from it";
        ClaimBallotsSaturate = "claim-ballots-saturate": "the ballots of claims stop growing after two starts on older disks";
        StoppingLeaseReported = "stopping-lease-reported": "a grant reports a lease as held that an earlier command is ending";
        ReceiptsIgnored = "receipts-ignored": "a formation that is set up again begins its tokens below the receipts";
        BootstrappedBesideLease = "bootstrapped-beside-lease": "a formation that is set up again begins while a lease of the old one runs";
        ForgetOnlyRevokes = "forget-only-revokes": "a forgotten ticket keeps its pause and its attributes";
        FollowerAcquiresAnywhere = "follower-acquires-anywhere": "a site acquires a ticket without the one that it is held with";
        FollowerOutlivesLeader = "follower-outlives-leader": "a follower's deadline is not cut to its leader's lease";
        CohortOutlivesLeader = "cohort-outlives-leader": "a follower is renewed with its cohort, whatever becomes of its leader";
        FollowerStays = "follower-stays": "a follower is kept while its leader is given up";
        FollowerLosesLease = "follower-loses-lease": "a follower gives up its lease for a restart of its leader, although it can get no other";
        GroupBounces = "group-bounces": "a critical follower that is broken everywhere moves its group again and again";
        GroupStranded = "group-stranded": "a group that has moved once stays at a broken site to which a failover has brought it";
        LeaderLeavesFollower = "leader-leaves-follower": "a leader moves to a site that has lost a critical follower's prerequisite during the stop";
        SplitGroupStays = "split-group-stays": "a group that has moved once stays at a site where a critical follower may not run";
        OldLeaseMovesGroup = "old-lease-moves-group": "a group moves on while a critical follower only waits for its lease at the lost site";
        HealthyGroupMoves = "healthy-group-moves": "a group moves although its critical followers run";
        StoppedBeforeFollowers = "stopped-before-followers": "a leader that is given up is stopped while its followers run";
        RestartedUnderFollowers = "restarted-under-followers": "an ill leader is restarted while its followers run";
        ReleasedBeforeFollowers = "released-before-followers": "a lost leader is released before its followers are fenced";
        AfterIgnored = "after-ignored": "a ticket starts without those that it comes after";
        StartedUnasked = "started-unasked": "only the acquisition waits for dependencies, not the start or a restart";
        StartedForEver = "started-for-ever": "an answer that a ticket has started never gets too old";
        HeldCountsAsStarted = "held-counts-as-started": "a holder answers that a ticket has started while it is still starting";
        FullInSilence = "full-in-silence": "a command that needs a register beyond the limit is never answered";
        // The roll of a site's nodes.
        LostRollTrusted = "lost-roll-trusted": "a seat without its roll takes it for empty";
        OlderRollTrusted = "older-roll-trusted": "a seat trusts its roll, although a node has seen a later one";
        UnprovenRollTrusted = "unproven-roll-trusted": "a seat gives a receipt right after a reboot, before a node can expose an older roll";
        UnusedRollTrusted = "unused-roll-trusted": "a seat trusts a roll that has seen no tenure, which may be a backup from before the first";
        EnrolmentReused = "enrolment-reused": "a node that enrols again keeps an enrolment for which its receipt is on its way";
        LateReceiptCounts = "late-receipt-counts": "a node's receipt ends an enrolment that was made after it";
        NamesakeReceiptCounts = "namesake-receipt-counts": "a new machine hands in the receipt of the one whose name it has taken";
        SilentNodeCounts = "silent-node-counts": "a node that is silent counts as fenced";
        ReceiptWhileFencing = "receipt-while-fencing": "a node hands in its receipt when its fence begins";
        LongerNodePlanIgnored = "longer-node-plan-ignored": "a node keeps the seat's deadline, although its plan is longer";
        // The choice of the active node.
        HeardSiteReplaced = "heard-site-replaced": "a node starts a second daemon, although another member still reaches the first";
        StaleNodeBlocksRole = "stale-node-blocks-role": "a node takes the role with a stale store that it cannot recover";
        ClaimNotAwaited = "claim-not-awaited": "a node takes a vacant role without a claim";
        TwinsStay = "twins-stay": "two daemons with one identity both keep running";
    }
    tested {
        // A cluster of Pacemaker.
        CibBelieved = "cib-believed": "a ticket that is granted in the CIB and not armed here stays granted";
        ReadyUnarmed = "ready-unarmed": "a node that does not keep the seat's deadlines may run what tickets gate";
        VouchedForOthers = "vouched-for-others": "a node vouches for a deadline that it does not keep itself";
        GrantReturns = "grant-returns": "a revoke does not raise the CIB's epoch";
        LaterTenureRevoked = "later-tenure-revoked": "a late revoke takes the ticket from a later tenure";
        RevokedGrantWritten = "revoked-grant-written": "a late grant is written after its revoke";
        ProvenWhileBusy = "proven-while-busy": "nothing is taken to run while the cluster is still at work";
        LostNodeIsDown = "lost-node-is-down": "a node that has neither left in order nor been fenced is taken to run nothing";
        NodeSpeaksForCluster = "node-speaks-for-cluster": "what a node has proven for itself counts for its whole cluster";
        // A cluster of Kubernetes.
        KilledBeforeShut = "killed-before-shut": "pods are killed while kubelet can still start their containers again";
    }
}

/// The place of the planted bug in [`Mutant::ALL`], from 1; 0 for none.
static PLANTED: AtomicUsize = AtomicUsize::new(0);

/// Plants the bug called `name`, and removes any other. False if there is none of that name.
pub fn plant(name: &str) -> bool {
    let found = Mutant::ALL.iter().position(|mutant| mutant.name() == name);
    PLANTED.store(found.map_or(0, |place| place + 1), Ordering::Relaxed);
    found.is_some()
}

/// Whether this bug is planted for the process, by [`plant`] or by the environment.
///
/// # Panics
/// If the environment names an unknown bug.
#[must_use]
pub fn planted(mutant: Mutant) -> bool {
    static FROM_ENVIRONMENT: Once = Once::new();
    FROM_ENVIRONMENT.call_once(|| {
        if let Ok(name) = std::env::var(VARIABLE) {
            assert!(plant(&name), "there is no planted bug {name}");
        }
    });
    PLANTED.load(Ordering::Relaxed) == mutant as usize + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_is_planted_at_a_time() {
        assert!(!Mutant::ALL.iter().any(|&mutant| planted(mutant)));
        for &mutant in Mutant::ALL {
            assert!(plant(mutant.name()) && planted(mutant));
            assert_eq!(Mutant::ALL.iter().filter(|&&other| planted(other)).count(), 1, "{mutant:?}");
        }
        assert!(!plant("no such bug"));
        assert!(!Mutant::ALL.iter().any(|&mutant| planted(mutant)));
    }
}
