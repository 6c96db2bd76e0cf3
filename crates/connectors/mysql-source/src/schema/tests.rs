//! The tests on real servers compare many more statements with the server's own catalog.

use super::*;
use crate::sql::{Environment, Statement};

fn ddl(sql: &str, sql_mode: u64) -> Ddl {
    let dialect = Dialect { is_mariadb: false, sql_mode };
    let environment = Environment { dialect, database: "d", server_charset: Some("latin1") };
    match Statement::parse(sql, environment) {
        Statement::Ddl(ddl) => ddl,
        other => panic!("{sql}: {other:?}"),
    }
}

fn after(script: &str) -> Schema {
    let mut schema = Schema::default();
    format!("create database d; {script}").split(';').for_each(|it| schema.apply(&ddl(it, 0)));
    schema
}

fn columns(schema: &Schema, table: &str) -> String {
    let Some(table) = schema.table(&Name::new("d", table)) else { return UNKNOWN.to_owned() };
    table.columns.iter().map(|it| it.name.as_str()).collect::<Vec<_>>().join(" ")
}

#[test]
fn clauses_refer_to_the_old_names_and_after_to_the_new_ones() {
    for (clauses, expected) in [
        ("rename column a to b, rename column b to a", "b a c"),
        ("change a b int, change b a int after c", "b c a"),
        ("add x int after y, change c y int", "a b y x"),
        ("drop a, add a int, modify c int first", "c b a"),
        ("add (x int, y int) partition by hash (a)", "a b c x y"),
        ("drop partition p, q", "a b c"),
        ("add e enum('a'); alter table t convert to character set utf8mb4", "a b c e"),
        ("add e enum('é'); alter table t convert to character set utf8mb4", UNKNOWN),
        ("drop x", UNKNOWN),
        ("add a int", UNKNOWN),
        ("add x int after z", UNKNOWN),
        ("add x int sparkling", UNKNOWN),
    ] {
        let schema =
            after(&format!("create table t (a int, b int, c int); alter table t {clauses}"));
        assert_eq!(columns(&schema, "t"), expected, "{clauses}");
    }
}

#[test]
fn a_conditional_create_never_defines_a_table_that_may_exist() {
    let again = "create table if not exists t (b int)";
    assert_eq!(columns(&after(again), "t"), "b");
    assert_eq!(columns(&after(&format!("create table t (a int); {again}")), "t"), "a");
    assert_eq!(columns(&after(&format!("create table t (a money); {again}")), "t"), UNKNOWN);
    let mut schema = Schema::default();
    schema.set_database("d", Some("latin1"), false);
    schema.apply(&ddl(again, 0));
    assert_eq!(columns(&schema, "t"), UNKNOWN);
}

#[test]
fn undo_gives_the_earlier_table_or_none() {
    let before = after("create table t (a int primary key, b text); create table u (c int)");
    for (sql, is_undone) in [
        ("alter table t add x int first, add unique (x), comment 'c'", true),
        ("alter table t rename column a to b, rename column b to a, rename to v", true),
        ("rename table t to v, u to t", true),
        ("create index i on t (a)", true),
        ("alter table t modify b text first", false),
        ("alter table t drop b", false),
        ("alter table t convert to character set utf8mb4", false),
        ("drop table t", false),
        ("drop database d", false),
    ] {
        let (mut schema, name) = (before.clone(), Name::new("d", "t"));
        schema.apply(&ddl(sql, 0));
        schema.undo(&ddl(sql, 0));
        assert_eq!(schema.table(&name), before.table(&name).filter(|_| is_undone), "{sql}");
    }
}

#[test]
fn undo_never_removes_a_key_that_may_be_older() {
    let sql = "alter table t add unique if not exists u (a)";
    let mut schema = after(&format!("create table t (a int not null, unique u (a)); {sql}"));
    schema.undo(&ddl(sql, 0));
    assert_eq!(columns(&schema, "t"), UNKNOWN);
}

/// Offsets hold this text, so a change of it needs a new version.
#[test]
fn the_stored_form_is_stable() {
    let mut schema = after("create database e");
    let sql = r#"create table "t" ("a""" serial, b enum('x\','''') collate utf8mb4_bin default 'x\' comment 'c',
        c real default -1.5e-3, d timestamp(3) default now(3), e bit(9) default b'100000001', f text, key (f(4)))"#;
    schema.apply(&ddl(sql, 1 | 4 | 1 << 20));
    let text = "(`a\"` bigint unsigned not null, `b` enum('x\\\\','''') charset `utf8mb4` null default 'x\\\\' comment 'c', \
        `c` float null default -1.5e-3, `d` timestamp(3) null default now(), `e` bit(9) null default x'0101', \
        `f` text charset `latin1` null, unique `a\"` (`a\"`), key `f` (`f`(4))) charset `latin1`";
    let entries: Vec<_> = schema.entries.iter().map(|(key, it)| (key.as_str(), &**it)).collect();
    assert_eq!(
        entries,
        [("`d`.``", "latin1 listed"), ("`d`.`t`", text), ("`e`.``", "latin1 listed")]
    );
    assert_eq!(schema.table(&Name::new("d", "t")).unwrap().to_string(), text);
}
