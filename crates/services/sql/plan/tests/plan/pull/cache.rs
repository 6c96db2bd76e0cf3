//! A cached plan is the plan of the query, as the catalogue and the settings are now.

use super::*;
use headwater_sql_plan::pull::PlanCache;

const NAMES: &str = "CREATE SOURCE TABLE names (name STRING PRIMARY KEY, n INT)";
const LOOKUP: &str = "SELECT * FROM names WHERE name = 'a';";

#[derive(Default)]
struct Server {
    catalog: Catalog,
    settings: Settings,
    cache: PlanCache,
}

impl Server {
    fn new() -> Self {
        let mut server = Self::default();
        server.create(NAMES, 0);
        server
    }

    fn create(&mut self, sql: &str, sequence: u64) {
        let with = "WITH (kafka_topic='names', format='JSON', partitions=1);";
        apply(&mut self.catalog, &format!("{sql} {with}"), sequence);
    }

    /// Also compares the plan with one that no cache has made.
    fn plan(&self, sql: &str) -> Result<PullQuery, String> {
        let Ok(Statement::Query(mut query)) = parse_statement(sql, &Types::new()) else {
            return Err("no query".to_owned());
        };
        let binder = || Binder::new(FUNCTIONS.clone(), &self.settings, Arc::new(|_| {}));
        let cached = self.cache.plan(&mut query, &self.catalog, &binder());
        let fresh = PullQuery::plan(&query, &self.catalog, &binder());
        let facts = |it: &PullQuery| {
            let rows = ["a", "b"].map(|name| it.scan().push(&[name.into(), 1.into()]));
            format!("{:?}", (it.source(), it.keeper(), it.columns(), it.access(), rows))
        };
        assert_eq!(cached.as_ref().map(facts), fresh.as_ref().map(facts), "{sql}");
        cached.map_err(|error| error.message)
    }

    /// Queries with one entry have one printer.
    fn entry(&self, sql: &str) -> Arc<Answer> {
        self.plan(sql).unwrap().answer(Form::Query).unwrap()
    }
}

#[test]
fn queries_share_an_entry_if_only_their_conditions_differ() {
    let server = Server::new();
    let first = server.entry(LOOKUP);
    for (sql, is_shared) in [
        ("select * from NAMES where name = 'b'", true),
        ("SELECT * FROM names WHERE name IN ('b', 'c') AND n > 0;", true),
        ("SELECT n FROM names WHERE name = 'a';", false),
        ("SELECT * FROM names WHERE name = 'a' LIMIT 0;", false),
    ] {
        assert_eq!(Arc::ptr_eq(&first, &server.entry(sql)), is_shared, "{sql}");
    }
    assert!(server.plan("SELECT * FROM names WHERE name = 1;").is_err());
    let call = "SELECT UCASE(name) FROM names;";
    assert!(!Arc::ptr_eq(&server.entry(call), &server.entry(call)));
}

#[test]
fn an_entry_ends_with_its_table_and_follows_the_settings() {
    let mut server = Server::new();
    let keeper = server.plan(LOOKUP).unwrap().keeper().map(str::to_owned);
    server.settings.set("ksql.pull.queries.enable", "false");
    assert!(server.plan(LOOKUP).is_err());
    server.settings = Settings::default();

    apply(&mut server.catalog, "DROP TABLE names;", 1);
    assert!(server.plan(LOOKUP).is_err());
    server.create(NAMES, 2);
    assert_ne!(server.plan(LOOKUP).unwrap().keeper(), keeper.as_deref());
    apply(&mut server.catalog, "DROP TABLE names;", 3);
    server.create(&NAMES.replace("n INT", "n INT, more INT"), 2);
    assert_eq!(server.plan(LOOKUP).unwrap().columns().len(), 3);
}

#[test]
fn the_cache_is_bounded() {
    let server = Server::new();
    let with_text = |bytes: usize| format!("SELECT '{}' FROM names;", "x".repeat(bytes));
    assert_eq!(Arc::strong_count(&server.entry(&with_text(17_000))), 1);
    let first = server.entry(LOOKUP);
    assert_eq!(Arc::strong_count(&first), 2);
    (15_000..15_020).for_each(|bytes| drop(server.entry(&with_text(bytes))));
    assert_eq!(Arc::strong_count(&first), 1);
}
