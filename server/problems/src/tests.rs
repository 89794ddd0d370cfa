//! Checks that the status, the console, the metric and the alert rules report the same problems.

use std::collections::{BTreeMap, BTreeSet};

use stator_proto::v1::{
    BackupRisk, DescribeClusterResponse, Liveness, NodeDescription, NodeSecurity, Obstacle,
    RecentRequests, RegionLag, TableBackups, TriggerHealth, WorkReport, WorkState,
};
use stator_server_base::metrics::Metrics;

use crate::testing::{Fault, copies, health, healthy, lose_copy, with};
use crate::{Finding, Kind, Level, Trouble, findings, problems, set_metric};

fn requests(cluster: &mut DescribeClusterResponse) -> &mut RecentRequests {
    health(cluster).requests.insert(RecentRequests { count: 10_000, ..Default::default() })
}

fn backups(cluster: &mut DescribeClusterResponse) -> &mut TableBackups {
    cluster.backups = vec![TableBackups { table_name: "music".into(), ..Default::default() }];
    &mut cluster.backups[0]
}

fn trigger(cluster: &mut DescribeClusterResponse) -> &mut TriggerHealth {
    cluster.triggers = vec![TriggerHealth { table_name: "music".into(), ..Default::default() }];
    &mut cluster.triggers[0]
}

fn security(cluster: &mut DescribeClusterResponse) -> &mut NodeSecurity {
    let valid = NodeSecurity { requires_tls: true, first_expiry_ms: 1 << 50, ..Default::default() };
    cluster.nodes[2].security.insert(valid)
}

/// Each rule, a part of its finding, and a state in which it just fires.
const RULES: &[(&str, &str, Fault)] = &[
    ("NodeDown", "node 3 does not answer", |it| it.nodes[2].set_liveness(Liveness::Dead)),
    ("NodeLost", "node 3 does not hear node 2", |it| it.nodes[2].unheard_node_ids = vec![2]),
    ("NodeNotReady", "node 3 is not ready: why", |it| health(it).not_ready = vec!["why".into()]),
    ("NodeRestarts", "node 3 has crashed 3 times", |it| health(it).restarts = 3),
    ("PartitionWithoutLeader", "no leader: table music", |it| {
        it.partitions[1].leader_node_id = None;
    }),
    ("TableLacksCopies", "lack data", |it| lose_copy(&mut copies(it).tables[0])),
    ("CatalogLacksCopies", "lack data", |it| lose_copy(copies(it).catalog.get_or_insert_default())),
    ("CatalogLacksCopies", "copies of the catalog", |it| {
        let catalog = copies(it).catalog.get_or_insert_default();
        (catalog.copies, catalog.too_few_replicas) = (1, true);
    }),
    ("PlacementViolated", "2 partitions (music): why", |it| {
        it.placement_problems.push(stator_proto::v1::PlacementProblem {
            kind: "zone_majority".into(),
            text: "why".into(),
            partitions: 2,
            table_names: vec!["music".into()],
        });
    }),
    ("ReplicaDamaged", "differ", |it| it.partitions[1].differs_at = 7),
    ("ReplicaDamaged", "its data is damaged", |it| health(it).has_damaged_engine = true),
    ("DiskNearlyFull", "can store only 3.7 GiB", |it| {
        it.nodes[2].free_bytes = Some(3_999_999_999);
    }),
    ("DiskNearlyFull", "full disks: table music", |it| {
        it.nodes[1..].iter_mut().for_each(|node| node.disk_full = true);
    }),
    ("DiskSlow", "disk of node 3 is slow", |it| it.nodes[2].slow_disk = true),
    ("BackupLate", "cannot be restored yet", |it| backups(it).is_late = true),
    ("BackupDamaged", "is damaged", |it| {
        let text = "the backup first of music is damaged".to_owned();
        it.backup_risks.push(BackupRisk { text, is_urgent: true, is_damage: true });
    }),
    ("BackupOverdue", "is overdue", |it| {
        let text = "the scheduled backup of the table music is overdue".to_owned();
        it.backup_risks.push(BackupRisk { text, is_urgent: true, is_damage: false });
    }),
    ("BackupGap", "no moment of music", |it| {
        let table = backups(it);
        (table.gap_from_ms, table.gap_to_ms) = (Some(0), Some(9000));
    }),
    ("RequestsFail", "failed with Some", |it| requests(it).failed = [("Some".into(), 101)].into()),
    ("RequestsThrottled", "throttled with Some", |it| {
        requests(it).throttled = [("Some".into(), 61)].into();
    }),
    ("RequestsThrottled", "61 times", |it| requests(it).overloads = 61),
    ("RequestsSlow", "250 ms", |it| requests(it).slow = 101),
    ("ItemsLocked", "1 old lock", |it| {
        it.nodes[2].transactions.get_or_insert_default().old_locks = 1;
    }),
    ("IndexLags", "index year of music lags", |it| {
        health(it).index_lags_ms = [("music:year".into(), 60_001)].into();
    }),
    ("TriggerLags", "of music lags by 60 s", |it| trigger(it).lag_ms = Some(60_001)),
    ("TriggerMissesChanges", "have expired", |it| trigger(it).has_missed_changes = true),
    ("TriggerAbandonsBatches", "2 batches abandoned", |it| trigger(it).stored_failures = 2),
    ("WorkNeedsAttention", "the cleanup is stuck", |it| {
        let (name, state) = ("the cleanup".into(), WorkState::Stuck.into());
        it.work.push(WorkReport { name, state, ..Default::default() });
    }),
    ("ClocksDisagree", "clocks", |it| it.clocks_disagree = true),
    ("CertificateExpires", "expires", |it| security(it).first_expiry_ms = 1000),
    ("SecurityProblem", "node 3: why", |it| security(it).problems = vec!["why".into()]),
    ("AuditLogLosesLines", "audit log", |it| it.nodes[2].lost_audit_lines = 1),
    ("RegionUnreachable", "region us cannot", |it| {
        it.nodes[2].unreachable_regions = [("us".into(), "why".into())].into();
    }),
    ("RegionLags", "region us lags", |it| {
        it.partitions[1].region_lags = vec![RegionLag { region_name: "us".into(), lag_ms: 60_001 }];
    }),
    ("RegionClockAhead", "clock of region us", |it| {
        health(it).region_clocks_ahead_ms = [("us".into(), 1001)].into();
    }),
    ("RegionConflicts", "conflicted with region us", |it| {
        health(it).conflicting_regions = [("music".into(), "us".into())].into();
    }),
];

fn read(path: &str) -> String {
    std::fs::read_to_string(format!("{}/../../{path}", env!("CARGO_MANIFEST_DIR"))).expect(path)
}

#[test]
fn each_alert_rule_has_a_finding_with_the_same_link() {
    assert_eq!(findings(&healthy(), 0), []);
    let (file, mut links) = (read("packaging/monitoring/alerts.yml"), BTreeMap::new());
    for rule in file.split("- alert: Stator").skip(1) {
        let link = rule.split_once("runbook_url: ").and_then(|it| it.1.lines().next());
        links.insert(rule.lines().next().expect("a name"), link.expect(rule));
    }
    // The link of a common rule has the section of the kind for which it fires.
    for rule in ["Alarm", "Warning"] {
        let link = links.remove(rule).expect(rule);
        let link =
            link.trim_matches('"').replace("{{ $labels.section }}", &Trouble::HotKey.anchor());
        assert_eq!(link, Trouble::HotKey.link());
    }
    let mut linked = BTreeSet::new();
    for (rule, part, fault) in RULES {
        let all = findings(&with(*fault), 0);
        let found = all.iter().find(|it| it.level() < Level::Info && it.text.contains(part));
        let trouble = found.and_then(Finding::trouble).unwrap_or_else(|| panic!("{rule}: {all:?}"));
        linked.extend((trouble.link() == links[rule]).then_some(*rule));
    }
    assert_eq!(linked, links.into_keys().collect());
}

#[test]
fn each_kind_has_a_name_and_a_section_and_each_problem_an_alert_rule() {
    let rules = read("packaging/monitoring/alerts.yml");
    let mut names = BTreeSet::new();
    for kind in Kind::ALL {
        assert!(names.insert(kind.name()), "{kind:?} repeats a name");
        assert_eq!(kind.trouble().is_none(), *kind == Kind::Fact, "{kind:?}");
        match kind.alert() {
            Some(alert) => assert!(rules.contains(&format!("- alert: {alert}\n")), "{kind:?}"),
            None => assert!(!kind.level().is_problem(), "{kind:?}"),
        }
    }
}

#[test]
fn a_kind_without_a_rule_of_its_own_is_counted_for_a_common_rule_while_it_lasts() {
    let selector = r#"alert="StatorAlarm"}"#;
    assert!(
        read("packaging/monitoring/alerts.yml").contains(&format!("stator_problems{{{selector}"))
    );
    let labels =
        r#"kind="access_conflict",level="alarm",section="certificates-or-keys-have-a-problem""#;
    let metrics = Metrics::new(1, 0);
    for (conflicts, has_catalog, shown) in [(2, true, 2), (0, false, 2), (0, true, 0)] {
        let mut cluster = healthy();
        cluster.access_conflicts = vec!["why".to_owned(); conflicts];
        set_metric(&metrics, &findings(&cluster, 0), has_catalog);
        let text = metrics.encode();
        assert!(
            text.contains(&format!("stator_problems{{{labels},{selector} {shown}\n")),
            "{text}"
        );
    }
}

#[test]
fn each_trouble_has_a_section() {
    let page = read("docs/operations/troubles.md");
    let sections = Vec::from_iter(page.lines().filter_map(|line| line.strip_prefix("## ")));
    assert_eq!(sections, Vec::from_iter(Trouble::ALL.iter().map(|it| it.title())));
}

#[test]
fn the_consequences_of_a_lost_node_are_one_problem() {
    let cluster = with(|it| {
        requests(it).failed = [("Some".into(), 101)].into();
        it.nodes[1].set_liveness(Liveness::Dead);
        it.nodes[2].unheard_node_ids = vec![2];
        it.clocks_disagree = true;
    });
    let all = findings(&cluster, 0);
    let found = problems(&all).into_iter().map(|it| (it.level, it.trouble, it.findings.len()));
    let expected = [(Level::Warning, Trouble::NodeDown, 3), (Level::Alarm, Trouble::Clocks, 1)];
    assert_eq!(Vec::from_iter(found), expected, "{all:?}");
}

#[test]
fn a_lost_quorum_is_one_problem_whose_first_advice_is_to_start_a_node() {
    let mut cluster = with(|it| {
        it.partitions[1].leader_node_id = None;
        it.nodes[0].unheard_node_ids = vec![2, 3];
        let table = &mut copies(it).tables[0];
        (table.copies, table.obstacles) = (1, vec![Obstacle::NoQuorum.into()]);
    });
    assert!(findings(&cluster, 0).iter().any(|it| it.trouble() == Some(Trouble::Unavailable)));
    cluster.nodes[1..].iter_mut().for_each(|node| node.set_liveness(Liveness::Dead));
    let all = findings(&cluster, 0);
    let [problem] = &problems(&all)[..] else { panic!("{all:?}") };
    assert_eq!((problem.level, problem.trouble), (Level::Alarm, Trouble::NodeDown));
    assert_eq!(problem.title(), "2 nodes are down (nodes 2, 3)");
    let parts = ["unavailable", "node 2 does not", "node 3 does not", "does not hear", "--lost"];
    assert_eq!(problem.findings.len(), parts.len(), "{all:?}");
    assert!(problem.findings.iter().zip(parts).all(|(it, part)| it.text.contains(part)), "{all:?}");
}

#[test]
fn a_node_is_not_blamed_for_other_causes() {
    let causes = |fault| {
        let mut cluster = with(fault);
        health(&mut cluster).not_ready = vec!["why".into()];
        Vec::from_iter(problems(&findings(&cluster, 0)).iter().map(|it| it.trouble))
    };
    let damaged: Fault = |it| {
        health(it).has_damaged_engine = true;
        it.nodes
            .iter_mut()
            .for_each(|node| node.disk_full = crate::finders::disks::is_damaged(node));
    };
    assert_eq!(causes(damaged), [Trouble::Damage]);
    assert_eq!(causes(|it| it.partitions[1].leader_node_id = None), [Trouble::Unavailable]);
    let after_healing: Fault = |it| {
        it.partitions[1].leader_node_id = None;
        let liveness = Liveness::Dead.into();
        it.nodes.push(NodeDescription { node_id: 4, liveness, ..Default::default() });
    };
    assert_eq!(causes(after_healing), [Trouble::NodeDown, Trouble::Unavailable]);
}

#[test]
fn a_failing_trigger_is_a_note_before_it_is_late() {
    let levels = |fault| Vec::from_iter(findings(&with(fault), 0).iter().map(|it| it.level()));
    assert_eq!(levels(|it| trigger(it).lag_ms = Some(5)), [Level::Info]);
    assert_eq!(levels(|it| trigger(it).is_failing = true), [Level::Note]);
    let late: Fault = |it| {
        let trigger = trigger(it);
        (trigger.is_failing, trigger.lag_ms) = (true, Some(60_000));
    };
    assert_eq!(levels(late), [Level::Info, Level::Warning]);
}
