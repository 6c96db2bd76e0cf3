//! Tests a small order service under faults, as a user would. The crate's guide and the manual quote this
//! code, and the last test checks that the quotes are up to date.

#![allow(clippy::unwrap_used, reason = "helpers of tests")]

use headwater_consumer::{Consumer, ConsumerConfig, OffsetReset};
use headwater_producer::{Producer, ProducerConfig, Record};
use headwater_simulation::{Cluster, ProgramResult, Scenario};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const ORDERS: usize = 100;

async fn shop(bootstrap: String) -> ProgramResult {
    let producer = Producer::new(ProducerConfig::new(&bootstrap))?;
    for number in 0..ORDERS {
        producer.send(Record::to("orders").value(&format!("order {number}"))).await?.await?;
        sleep(Duration::from_millis(200)).await;
    }
    Ok(())
}

const LINGER: Duration = Duration::from_millis(100);

fn orders(bootstrap: &str) -> Result<Consumer, Box<dyn std::error::Error>> {
    let config = ConsumerConfig::new(bootstrap)?.group("billing");
    let mut consumer = Consumer::new(config.offset_reset(OffsetReset::Earliest).auto_commit(None))?;
    consumer.subscribe(["orders"])?;
    Ok(consumer)
}

async fn hasty_billing(bootstrap: String) -> ProgramResult {
    let mut orders = orders(&bootstrap)?;
    let invoices = Producer::new(ProducerConfig::new(&bootstrap).linger(LINGER))?;
    loop {
        let order = orders.poll_one().await?;
        drop(invoices.send(Record::to("invoices").value(order.value().unwrap())).await?);
        orders.commit().await?;
    }
}

async fn every_order_is_billed(bootstrap: String) -> ProgramResult {
    let config = ConsumerConfig::new(&bootstrap)?.group("audit");
    let mut invoices = Consumer::new(config.offset_reset(OffsetReset::Earliest))?;
    invoices.subscribe(["invoices"])?;
    let mut open: BTreeSet<_> = (0..ORDERS).map(|number| format!("order {number}")).collect();
    while !open.is_empty() {
        let invoice = timeout(Duration::from_secs(60), invoices.poll_one()).await;
        let invoice = invoice.map_err(|_| format!("never billed: {open:?}"))??;
        open.remove(std::str::from_utf8(invoice.value().unwrap())?);
    }
    Ok(())
}

fn with_hasty_billing(scenario: &mut Scenario) {
    scenario.program("shop", shop);
    scenario.service("billing", hasty_billing);
    scenario.check("audit", every_order_is_billed);
}

#[test]
#[should_panic = "never billed"]
fn hasty_billing_bills_every_order() {
    Cluster::new(3).seeds(0..100).run(with_hasty_billing).assert_ok();
}

#[test]
fn the_bug_needs_a_fault() {
    Cluster::new(3).calm().without_comparison().run(with_hasty_billing).assert_ok();
}

async fn billing(bootstrap: String) -> ProgramResult {
    let mut orders = orders(&bootstrap)?;
    let invoices = Producer::new(ProducerConfig::new(&bootstrap).linger(LINGER))?;
    loop {
        let order = orders.poll_one().await?;
        invoices.send(Record::to("invoices").value(order.value().unwrap())).await?.await?;
        orders.commit().await?;
    }
}

#[test]
fn billing_bills_every_order() {
    let report = Cluster::new(3).seeds(0..2).run(|scenario| {
        scenario.program("shop", shop);
        scenario.service("billing", billing);
        scenario.check("audit", every_order_is_billed);
    });
    report.assert_ok();
}

#[test]
fn the_guide_and_the_manual_quote_this_code_exactly() {
    let guide = include_str!("../../manual/simulating.md");
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/rust/testing.md");
    let page = std::fs::read_to_string(page).unwrap();
    // A test of `headwater-broker` checks the first part of the page.
    let (_, page) = page.split_once("## Simulate a cluster").unwrap();
    // The quotes omit `should_panic`, because their reader is meant to see the test fail.
    let source =
        include_str!("order_service.rs").replace("#[should_panic = \"never billed\"]\n", "");
    // The guide labels its blocks `rs`, so that rustdoc does not compile each one alone.
    for (text, fence) in [(guide, "```rs\n"), (page, "```rust\n")] {
        let blocks: Vec<_> = text.split(fence).skip(1).collect();
        assert!(!blocks.is_empty());
        for block in blocks {
            let code = block.split("```").next().unwrap();
            assert!(source.contains(code), "not what runs here:\n{code}");
        }
    }
}
