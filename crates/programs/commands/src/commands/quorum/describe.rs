//! `headwater quorum describe`.

use crate::exit::Failures;
use crate::options::Format;
use crate::output::{Table, print};
use headwater_client::AdminClient;
use headwater_operations::cluster::members::{self, Report};
use std::io::{self, Write};

pub async fn run(admin: &AdminClient, format: Format) -> Result<(), Failures> {
    print(format, &members::describe(admin).await?, table)
}

fn table(report: &Report, out: &mut dyn Write) -> io::Result<()> {
    writeln!(out, "leader          {}", report.leader)?;
    writeln!(out, "epoch           {}", report.leader_epoch)?;
    writeln!(out, "high watermark  {}\n", report.high_watermark)?;
    let number = |number: Option<i64>| number.map(|number| number.to_string()).unwrap_or_default();
    let mut table = Table::new([">NODE", "ROLE", "DIRECTORY-ID", ">LOG-END", ">LAG", ">SILENT-MS"]);
    for one in &report.members {
        table.row([
            one.id.to_string(),
            one.role.to_owned(),
            one.directory_id.clone().unwrap_or_default(),
            number(one.log_end),
            number(one.lag),
            number(one.silent_ms),
        ]);
    }
    table.write(out)
}
