//! A decision allocates nothing. The test has a program of its own, because the allocator counts all threads.

use headwater_security::acl::{
    Access, Acl, Acls, Fields, Operation, Policy, Resource, ResourceType,
};
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<std::alloc::System> = &INSTRUMENTED_SYSTEM;

#[test]
fn a_decision_allocates_nothing_and_a_changed_clone_little() {
    let acl = |number: u32| {
        let prefix = format!("topic-{number}");
        Acl::allow(
            &format!("User:{}", number % 10),
            Operation::Read,
            Resource::prefixed(ResourceType::Topic, &prefix),
        )
        .unwrap()
    };
    let subnet = |number: u32| {
        let host = format!("10.{}.{}.0/24", number / 256, number % 256);
        Acl::from_fields(Fields { principal: "User:a", host: &host, ..acl(1_234).fields() })
            .unwrap()
    };
    let acls: Acls = (0..10_000).map(acl).chain((0..10_000).map(subnet)).collect();
    let policy = Policy::default();
    // The test runner's own thread may allocate during a few rounds.
    let allocations = |work: &dyn Fn()| {
        let round = |_| {
            let region = Region::new(ALLOCATOR);
            work();
            region.change().allocations
        };
        (0..1_000).map(round).min().unwrap()
    };
    for (principal, is_allowed) in [("User:2", true), ("User:a", true), ("User:9", false)] {
        let access = Access::new(
            principal,
            [10, 0, 0, 1].into(),
            Operation::Describe,
            ResourceType::Topic,
            "topic-1234",
        );
        assert_eq!(
            allocations(&|| assert_eq!(
                policy.decide(Some(&acls), &access).is_allowed(),
                is_allowed
            )),
            0
        );
    }
    assert!(allocations(&|| assert!(acls.clone().insert(acl(12_345)))) < 50);
    assert!(allocations(&|| assert!(acls.clone().insert(subnet(12_345)))) < 100);
}
