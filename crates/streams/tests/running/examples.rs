//! Each example ends well only if it has seen its expected results.
#![expect(clippy::duplicate_mod, reason = "each example names the frame for itself")]

#[path = "../../examples/enrichment.rs"]
mod enrichment;
#[path = "../../examples/log_alerts.rs"]
mod log_alerts;
#[path = "../../examples/order_service.rs"]
mod order_service;
#[path = "../../examples/page_views.rs"]
mod page_views;

#[test]
fn the_examples_give_their_results() {
    std::thread::scope(|scope| {
        for main in [enrichment::main, log_alerts::main, order_service::main, page_views::main] {
            scope.spawn(move || main().unwrap());
        }
    });
}
