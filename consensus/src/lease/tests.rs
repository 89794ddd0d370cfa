use super::*;

fn lease() -> Lease {
    Lease::new(Arc::default(), 700, &Config::default())
}

#[test]
fn a_lease_counts_from_its_request() {
    let mut lease = lease();
    lease.begin_term(5);
    lease.grant(5, 100);
    assert!(lease.holds(799) && !lease.holds(800));
    let ticket = lease.view().begin(799).expect("the lease is valid");
    assert!(!lease.view().holds(ticket, 800), "the lease expired during the read");
}

#[test]
fn a_confirmation_of_another_term_grants_nothing() {
    let mut lease = lease();
    lease.begin_term(5);
    lease.grant(4, 100);
    assert!(!lease.holds(101));
}

#[test]
fn a_forbidden_lease_is_possible_again_in_the_next_term() {
    let mut lease = lease();
    lease.begin_term(5);
    lease.grant(5, 100);
    let ticket = lease.view().begin(101).expect("the lease is valid");
    lease.forbid();
    lease.grant(5, 200);
    assert!(!lease.holds(201) && !lease.view().holds(ticket, 201));
    lease.begin_term(6);
    lease.grant(6, 300);
    assert!(lease.holds(301));
    assert!(!lease.view().holds(ticket, 301), "the ticket is of another term");
}

#[test]
fn replaced_data_is_not_read() {
    let mut lease = lease();
    lease.begin_term(5);
    lease.grant(5, 100);
    let ticket = lease.view().begin(101).expect("the lease is valid");
    let unleased = lease.view().begin_unleased().expect("readable");
    lease.view().replace_data(40);
    assert!(!lease.view().holds(ticket, 102) && !lease.view().holds_unleased(unleased));
    assert!(lease.view().begin_unleased().is_none());
    lease.view().set_applied(40);
    assert!(lease.view().begin_unleased().is_none(), "not complete yet");
    lease.view().data_restored();
    assert!(lease.view().begin_unleased().is_some() && lease.view().begin(102).is_some());
}

#[test]
fn without_trust_in_the_clock_a_timed_lease_covers_only_eventual_reads() {
    let config = Config { trusts_clock: false, ..Config::default() };
    let mut lease = Lease::new(Arc::default(), 700, &config);
    lease.begin_term(5);
    lease.grant(5, 100);
    assert!(!lease.holds(101) && lease.view().begin(101).is_none());
    assert!(lease.view().admits_eventual_read(799) && !lease.view().admits_eventual_read(800));
    lease.grant_forever(5);
    assert!(lease.holds(900) && lease.view().begin(900).is_some());
    lease.end();
    assert!(!lease.view().admits_eventual_read(101));
}

#[test]
fn a_term_is_served_only_while_it_is_current() {
    let mut lease = lease();
    let view = lease.view().clone();
    lease.begin_term(5);
    view.set_current_term(5);
    assert_eq!(view.served_term(), None, "the engine may lack writes of earlier terms");
    view.set_serves(true);
    assert_eq!(view.served_term(), Some(5));
    view.set_current_term(6);
    assert_eq!(view.served_term(), None);
}
