//! `headwater schema reserve-ids`.

use crate::connect::with_admin;
use crate::exit::Failures;
use crate::options::Global;
use crate::output::print;
use clap::Args;
use headwater_operations::tier::schemas::reserve_schema_ids;
use serde::Serialize;

#[derive(Debug, Args)]
pub struct ReserveIds {
    /// The registry's topic
    #[arg(long, default_value = "_schemas")]
    topic: String,
}

#[derive(Serialize)]
struct Reserved<'a> {
    topic: &'a str,
    next_id: i32,
}

impl ReserveIds {
    pub fn run(&self, global: &Global) -> Result<(), Failures> {
        with_admin(global, async |admin| {
            let next_id = reserve_schema_ids(&admin, &self.topic).await?;
            print(global.output, &Reserved { topic: &self.topic, next_id }, |done, out| {
                writeln!(out, "New schemas get ids from {} on.", done.next_id)
            })
        })
    }
}
