use super::*;

#[test]
fn a_confirmation_covers_only_the_losses_that_were_shown() {
    let lost = |group, survivor_node_id| LostPartition {
        table_name: String::new(),
        group,
        survivor_node_id,
    };
    let accepted = AcceptedLosses::from([(1, Some(3)), (2, None)]);
    assert!(is_accepted(&lost(1, Some(3)), &accepted));
    assert!(is_accepted(&lost(2, Some(3)), &accepted), "less is lost");
    for more in [lost(1, None), lost(1, Some(4)), lost(3, Some(3))] {
        assert!(!is_accepted(&more, &accepted), "{more:?}");
    }
}
