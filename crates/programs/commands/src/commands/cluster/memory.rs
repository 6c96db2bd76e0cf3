//! `headwater cluster memory`.

use crate::exit::Failures;
use crate::options::Format;
use crate::output::{Table, conclude};
use crate::progress::shown_bytes;
use crate::remedies::failures_of;
use clap::Args;
use headwater_client::AdminClient;
use headwater_operations::cluster::memory::{self, Broker, Report};
use headwater_types::BrokerId;
use std::io::{self, Write};

/// Shows the brokers' memory.
#[derive(Debug, Args)]
pub struct Memory {
    /// The brokers to ask [default: all that are active]
    #[arg(value_name = "BROKER")]
    brokers: Vec<i32>,
}

impl Memory {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let brokers: Vec<_> = self.brokers.into_iter().map(BrokerId).collect();
        let report = memory::describe(admin, &brokers).await?;
        conclude(format, failures_of(&report.errors), &report, tables)
    }
}

fn tables(report: &Report, out: &mut dyn Write) -> io::Result<()> {
    let answered = report.brokers.iter().filter(|broker| broker.error.is_none());
    for (index, broker) in answered.enumerate() {
        if index > 0 {
            writeln!(out)?;
        }
        writeln!(out, "{}", summary(broker))?;
        if !broker.budgets.is_empty() {
            writeln!(out)?;
            budgets(broker).write(out)?;
        }
        if broker.budgets.iter().any(|budget| !budget.holders.is_empty()) {
            writeln!(out)?;
            holders(broker).write(out)?;
        }
    }
    Ok(())
}

fn summary(broker: &Broker) -> String {
    if !broker.is_reported {
        return format!("Broker {} does not report its memory.", broker.id);
    }
    let mut facts = vec![match broker.limit_bytes {
        Some(bytes) => format!("limit {}", shown_bytes(bytes)),
        None => "no limit".to_owned(),
    }];
    facts.extend(broker.resident_bytes.map(|bytes| format!("resident {}", shown_bytes(bytes))));
    if let Some(bytes) = broker.pool_bytes {
        let used = shown_bytes(broker.pool_used_bytes);
        facts.push(format!("pool {used} of {}", shown_bytes(bytes)));
    }
    format!("Broker {}: {}", broker.id, facts.join(", "))
}

fn budgets(broker: &Broker) -> Table {
    let headings = ["BUDGET", ">USED", ">CEILING", ">REFUSALS", "STATE", "SETTING"];
    let mut table = Table::new(headings).indented(2);
    for budget in &broker.budgets {
        table.row([
            budget.name.clone(),
            shown_bytes(budget.used_bytes),
            budget.ceiling_bytes.map(shown_bytes).unwrap_or_default(),
            budget.refusals.to_string(),
            budget.state.to_owned(),
            budget.setting.clone().unwrap_or_default(),
        ]);
    }
    table
}

fn holders(broker: &Broker) -> Table {
    let mut table = Table::new(["BUDGET", ">HOLDS", "HOLDER"]).indented(2);
    for budget in &broker.budgets {
        for holder in &budget.holders {
            table.row([budget.name.clone(), shown_bytes(holder.bytes), holder.name.clone()]);
        }
    }
    table
}
