//! The program serves its own metrics under the names that the generated alerts use.

use crate::support::*;
use tempfile::TempDir;

const ALERTS: &str =
    include_str!("../../../../crates/programs/commands/src/commands/generate/alerts.yml");

#[test]
fn a_service_has_the_metrics_of_its_supervisor() {
    let folder = TempDir::new().unwrap();
    let line = format!("{BROKER} --registry-listen 0 --without connect,sql,rest,console");
    let mut node = Running::start(&mut program(&folder, &line));
    let (_, page) = ask(&node.registry(), "GET /metrics", "", "");
    let words = ALERTS.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    let names: Vec<_> = words.filter(|word| word.starts_with("headwater_platform_")).collect();
    let is_served = |name| page.contains(&format!("\n{name}{{part=\"registry\"}} "));
    assert!(!names.is_empty() && names.iter().all(is_served), "{names:?}: {page}");
}
