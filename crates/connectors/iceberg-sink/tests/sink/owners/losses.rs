//! A cluster lacks records that its table has. Its note keeps it refused, and tells the take-over where the gap begins.

use super::*;

#[tokio::test]
async fn a_backup_stays_refused_after_its_log_has_passed_the_table() {
    let (lake, settings, _) = filled(0..4).await;
    Cluster::new("primary", "p", 0..2).is_refused(&settings).await;
    // This cluster cannot compare records, as after retention.
    let grown = Cluster::new("primary", "p", [0, 1, 10, 11, 12]);
    grown.is_refused(&settings).await;
    assert_eq!(grown.take_over(&settings, TakeOver::default()).await.offsets, [(0, 2)].into());
    grown.run(&settings).await.unwrap();
    assert_ids(&table(&lake), [0, 1, 2, 3, 10, 11, 12]);
}

#[tokio::test]
async fn the_gap_of_a_backup_begins_at_its_first_new_record() {
    for is_stopped in [false, true] {
        let (_lake, settings, primary) = filled(0..6).await;
        // The worker of the stopped connector outlives the restore.
        let worker = if is_stopped { primary.worker } else { IcebergSink::default() };
        let backup = Cluster { worker, ..Cluster::new("primary", "p", [0, 1, 10, 11]) };
        match is_stopped {
            true => assert!(backup.is_behind(&settings).await),
            false => backup.is_refused(&settings).await,
        }
        let grown = Cluster { start: 7, log: (0..2).chain(10..16).collect(), ..backup };
        grown.is_refused(&settings).await;
        assert_eq!(grown.take_over(&settings, TakeOver::default()).await.offsets, [(0, 2)].into());
    }
}

#[tokio::test]
async fn a_plan_finds_the_gap_of_a_backup_and_changes_no_file() {
    let (lake, settings, _) = filled(0..5).await;
    let (before, plan) = (files(lake.path()), TakeOver { is_plan: true, ..TakeOver::default() });
    for cluster in [Cluster::new("primary", "p", 0..2), restored_at_2()] {
        assert_eq!(cluster.take_over(&settings, plan).await.offsets, [(0, 2)].into());
        assert!(before == files(lake.path()));
    }
}

#[tokio::test]
async fn the_check_of_a_stopped_connector_tells_a_loss_until_the_log_disproves_it() {
    let (lake, settings, primary) = filled(0..4).await;
    assert!(!primary.is_behind(&settings).await);
    let deposed = Cluster { log: vec![0, 1], ..primary.clone() };
    assert!(deposed.is_behind(&settings).await);
    assert!(!primary.is_behind(&settings).await);
    assert!(notes(&lake).is_empty());
}

#[tokio::test]
async fn a_failed_search_is_repeated_and_until_then_the_whole_log_is_in_doubt() {
    for (is_repeated, next) in [(true, 2), (false, 1)] {
        let (_lake, settings, _) = filled(0..4).await;
        let backup = Cluster { start: 1, ..Cluster::new("primary", "p", (0..2).chain(10..16)) };
        let diverged = Cluster { has_diverged: true, ..backup.clone() };
        Cluster { is_stuck: true, ..diverged.clone() }.is_refused(&settings).await;
        if is_repeated {
            diverged.is_refused(&settings).await;
        }
        let later = Cluster { start: 7, ..backup };
        later.is_refused(&settings).await;
        assert_eq!(
            later.take_over(&settings, TakeOver::default()).await.offsets,
            [(0, next)].into()
        );
    }
}

#[tokio::test]
async fn a_task_completes_the_interrupted_take_over_of_a_backup() {
    let (lake, settings, _) = filled(0..4).await;
    let backup = Cluster::new("primary", "p", [0, 1, 10]);
    backup.is_refused(&settings).await;
    let stuck = Cluster { is_stuck: true, ..backup.clone() };
    assert!(stuck.worker.take_over(&settings, stuck.context(), TakeOver::default()).await.is_err());
    backup.run(&settings).await.unwrap();
    assert_ids(&table(&lake), [0, 1, 2, 3, 10]);
    // The used note neither refuses the cluster after retention, nor moves a later take-over back.
    let later = Cluster { start: 3, ..backup };
    later.run(&settings).await.unwrap();
    let copy = Cluster { start: 9, ..Cluster::new("primary", "copy", 100..110) };
    assert_eq!(copy.take_over(&settings, TakeOver::default()).await.offsets, [(0, 3)].into());
}

#[tokio::test]
async fn a_take_over_that_was_rolled_back_finds_the_same_gap_after_retention() {
    for undone_commits in [1, 2] {
        let (lake, settings, _) = filled(0..5).await;
        Cluster::new("primary", "p", 0..2).take_over(&settings, TakeOver::default()).await;
        roll_back(&lake, undone_commits);
        let later = Cluster { start: 9, ..Cluster::new("primary", "p", 100..110) };
        assert_eq!(later.take_over(&settings, TakeOver::default()).await.offsets, [(0, 2)].into());
    }
}

#[tokio::test]
async fn a_backup_keeps_its_note_while_another_one_takes_the_table_over() {
    let (_lake, settings, _) = filled(0..5).await;
    Cluster::new("primary", "older", 0..1).is_refused(&settings).await;
    Cluster::new("primary", "newer", 0..3).take_over(&settings, TakeOver::default()).await;
    let later = Cluster { start: 9, ..Cluster::new("primary", "older", 100..110) };
    assert_eq!(later.take_over(&settings, TakeOver::default()).await.offsets, [(0, 1)].into());
}

#[tokio::test]
async fn a_note_follows_its_cluster_until_the_take_over() {
    let later = |id, address| Cluster { start: 9, ..Cluster::new(id, address, 100..110) };
    let (backup, older) = (Cluster::new("primary", "p", 0..3), Cluster::new("primary", "p", 0..1));
    let copy = Cluster { address: "copy", disk: "copy", ..backup.clone() };
    let standby = Cluster { reader: "second", ..Cluster::new("standby", "s", 0..3) };
    let moved = Cluster { disk: "p", ..later("primary", "moved") };
    for (name, looks, owner_commits, last, next) in [
        ("an older backup", vec![backup.clone(), older], false, later("primary", "p"), 1),
        ("a move", vec![backup], false, moved, 3),
        ("a running original", vec![copy], true, later("primary", "copy"), 3),
        (
            "a failover",
            vec![standby],
            true,
            Cluster { reader: "second", ..later("standby", "s") },
            3,
        ),
    ] {
        let (_lake, settings, mut primary) = filled(0..5).await;
        for cluster in looks {
            cluster.is_refused(&settings).await;
        }
        if owner_commits {
            primary.log.push(5);
            primary.run(&settings).await.unwrap();
        }
        last.is_refused(&settings).await;
        let taken = last.take_over(&settings, TakeOver::default()).await;
        assert_eq!(taken.offsets, [(0, next)].into(), "{name}");
    }
}

#[tokio::test]
async fn the_check_of_a_stopped_connector_takes_no_recreated_topic_for_a_backup() {
    let (lake, new, recreated) = recreated(0..3).await;
    drop(recreated.worker.start(&new, recreated.context()).await.unwrap());
    assert!(!recreated.is_behind(&new).await);
    recreated.run(&new).await.unwrap();
    assert_ids(&table(&lake), [0, 1, 2, 10]);
}

#[tokio::test]
async fn a_former_owner_that_was_behind_has_no_gap_after_a_failback() {
    let (_lake, settings, primary) = filled(0..3).await;
    Cluster::new("standby", "s", 0..5).with_request("1").run(&settings).await.unwrap();
    primary.is_refused(&settings).await;
    let mut back = Cluster { start: 5, log: (0..5).collect(), ..primary }.with_request("2");
    back.requests[0].from = Some("standby".to_owned());
    assert_eq!(back.take_over(&settings, TakeOver::default()).await.offsets, [(0, 5)].into());
}

#[tokio::test]
async fn a_restore_from_the_store_tells_its_end_even_if_no_task_starts_before_retention() {
    for can_note in [true, false] {
        let (lake, settings, _) = filled(0..5).await;
        if !can_note {
            std::fs::remove_dir_all(lake.path().join(".headwater-owners")).unwrap();
            std::fs::write(lake.path().join(".headwater-owners"), "").unwrap();
        }
        // The table is not its own, so only a failed write needs another check soon.
        assert_eq!(restored_at_2().is_behind(&settings).await, !can_note);
        let forced = TakeOver { is_forced: true, ..TakeOver::default() };
        assert_eq!(restored_at_2().take_over(&settings, forced).await.offsets, [(0, 2)].into());
    }
}

#[tokio::test]
async fn damaged_offsets_hide_no_gap_of_a_restore() {
    let (lake, settings, _) = filled(0..5).await;
    let restored = Cluster { reader: "second", ..restored_at_2() };
    restored.is_behind(&settings).await;
    edit(&lake, |it| damage_offsets(it, "first"));
    assert_eq!(restored.take_over(&settings, TakeOver::default()).await.offsets, [(0, 2)].into());
}

#[tokio::test]
async fn retention_during_the_search_does_not_move_the_end_of_a_restore() {
    let (_lake, settings, _) = filled(0..5).await;
    let expiry = Some(Arc::default());
    Cluster { start: 0, log: vec![0, 1], expiry, ..restored_at_2() }.is_behind(&settings).await;
    let taken = restored_at_2().take_over(&settings, TakeOver::default()).await;
    assert_eq!(taken.offsets, [(0, 2)].into());
}

#[tokio::test]
async fn retention_during_the_search_hides_no_gap_after_a_rollback() {
    // A mirror gives the topic another id.
    for topic_id in [None, Some("copy")] {
        let (lake, settings, mut primary) = filled(0..2).await;
        primary.log.extend(2..6);
        primary.run(&settings).await.unwrap();
        let settings = match topic_id {
            Some(id) => with(&settings, &[("headwater.iceberg.topic.id", id)]),
            None => settings,
        };
        let restored = Cluster::new("restored", "r", 0..4);
        restored.is_behind(&settings).await;
        roll_back(&lake, 1);
        let expiring = Cluster { expiry: Some(Arc::default()), ..restored };
        assert_eq!(
            expiring.take_over(&settings, TakeOver::default()).await.offsets,
            [(0, 2)].into()
        );
    }
}

#[tokio::test]
async fn retention_during_the_search_does_not_move_a_gap_that_a_row_has_proved() {
    let (_lake, settings, _) = filled(0..5).await;
    let mut restored = Cluster { start: 0, log: vec![0, 1, 10, 11], ..restored_at_2() };
    restored.requests[0].ends.insert(0, 4);
    (restored.expiry, restored.expires_late) = (Some(Arc::default()), true);
    assert_eq!(restored.take_over(&settings, TakeOver::default()).await.offsets, [(0, 2)].into());
}

#[tokio::test]
async fn a_copy_of_a_cluster_that_never_got_the_table_has_its_gap() {
    // A request without a source is a restore.
    for (first_from, second_from, next) in
        [(Some("primary"), Some("first"), 2), (None, None, 2), (Some("primary"), None, 5)]
    {
        let (_lake, settings, _) = filled(0..5).await;
        let mut first = Cluster::new("first", "f", 0..2).with_request("1");
        let mut second =
            Cluster { start: 9, ..Cluster::new("second", "s", 100..110) }.with_request("2");
        first.requests[0].from = first_from.map(str::to_owned);
        second.requests[0].from = second_from.map(str::to_owned);
        first.is_behind(&settings).await;
        let taken = second.take_over(&settings, TakeOver::default()).await;
        assert_eq!(taken.offsets, [(0, next)].into());
    }
}

#[tokio::test]
async fn the_offsets_of_a_deleted_topic_hide_no_gap_of_the_new_one() {
    let (_lake, new, recreated) = recreated(0..9).await;
    let mut task = recreated.worker.start(&new, recreated.context()).await.unwrap();
    testing::open(&mut *task, &[("t".into(), 0)], StartReason::Recreated).await.unwrap();
    write(&mut task, &recreated.records()).await.unwrap();
    let restored =
        Cluster { topic_id: Some("new"), start: 5, ..Cluster::new("other", "o", 10..18) };
    assert_eq!(restored.take_over(&new, TakeOver::default()).await.offsets, [(0, 1)].into());
}

/// A cluster that was restored up to offset 2. Retention has passed the table since.
fn restored_at_2() -> Cluster {
    let mut restored =
        Cluster { start: 9, ..Cluster::new("restored", "r", 100..110) }.with_request("1");
    restored.requests[0].ends.insert(0, 2);
    restored
}

#[tokio::test]
async fn a_copy_beside_its_running_original_keeps_one_note() {
    let (lake, settings, mut primary) = filled(0..3).await;
    for id in 3..6 {
        Cluster::new("primary", "copy", 0..2).is_refused(&settings).await;
        primary.log.push(id);
        primary.run(&settings).await.unwrap();
    }
    let text = std::fs::read_to_string(&notes(&lake)[0]).unwrap();
    assert_eq!(text.matches(r#""offset":2"#).count(), 1, "{text}");
}

#[tokio::test]
async fn the_file_keeps_the_notes_of_the_last_16_copies() {
    let (lake, settings, _) = filled(0..30).await;
    for end in 1..=18 {
        Cluster::new("primary", format!("copy-{end}").leak(), 0..end).is_refused(&settings).await;
    }
    let file: Json = serde_json::from_slice(&std::fs::read(&notes(&lake)[0]).unwrap()).unwrap();
    let offsets = file["losses"].as_array().unwrap().iter().map(|it| it["offset"].as_i64());
    assert_eq!(Vec::from_iter(offsets.flatten()), Vec::from_iter(3..=18));
}

#[tokio::test]
async fn a_note_survives_the_search_of_another_cluster() {
    let (_lake, settings, _) = filled(0..5).await;
    let meanwhile = Some((Arc::new(Cluster::new("primary", "older", 0..1)), settings.clone()));
    Cluster { meanwhile, ..Cluster::new("primary", "newer", 0..3) }.is_refused(&settings).await;
    let later = Cluster { start: 9, ..Cluster::new("primary", "older", 100..110) };
    assert_eq!(later.take_over(&settings, TakeOver::default()).await.offsets, [(0, 1)].into());
}

#[tokio::test]
async fn the_owner_continues_after_a_deposed_leader_has_shown_a_short_log() {
    let (lake, settings, _) = filled(0..4).await;
    Cluster::new("primary", "p", 0..2).is_refused(&settings).await;
    Cluster::new("primary", "p", 0..5).run(&settings).await.unwrap();
    assert_ids(&table(&lake), 0..5);
    assert!(notes(&lake).is_empty());
}

#[tokio::test]
async fn an_unreadable_note_is_an_error_but_a_worker_without_access_to_the_directory_continues() {
    let (lake, settings, _) = filled(0..4).await;
    Cluster::new("primary", "p", 0..2).is_refused(&settings).await;
    let (note, owner) = (notes(&lake).remove(0), Cluster::new("primary", "p", 0..5));
    for text in ["{", r#"{"version": 2, "losses": []}"#] {
        std::fs::write(&note, text).unwrap();
        let error = owner.run(&settings).await.unwrap_err().to_string();
        assert!(error.contains(&format!("{} is damaged", note.display())), "{error}");
    }
    // The tests may run as root, whom no permission stops.
    std::fs::remove_file(&note).unwrap();
    std::fs::create_dir(&note).unwrap();
    let error = owner.run(&settings).await.unwrap_err().to_string();
    assert!(error.contains(&format!("{} cannot be opened", note.display())), "{error}");
    std::fs::remove_dir_all(note.parent().unwrap()).unwrap();
    std::fs::write(note.parent().unwrap(), "").unwrap();
    owner.run(&settings).await.unwrap();
    assert_ids(&table(&lake), 0..5);
}
