//! A view equals a batch computation over its tables, whatever the order in which its tasks run.

use super::cluster::{Cluster, sorted};
use super::service;
use serde_json::{Value as Json, json};
use std::collections::{BTreeMap, BTreeSet};

type Cell = Option<i64>;
type Rows = Vec<Vec<Cell>>;
type Batch = fn(&Tables) -> Rows;

#[derive(Default, Debug)]
struct Tables {
    /// The city of each.
    shops: BTreeMap<i64, Cell>,
    /// The shop and the sum of each.
    visits: BTreeMap<i64, (Cell, Cell)>,
}

impl Tables {
    fn set_shop(&mut self, cluster: &mut Cluster, id: i64, row: Option<Cell>) {
        cluster.write("shops", id, row.map(|city| json!({"city": city})));
        self.shops.remove(&id);
        self.shops.extend(row.map(|row| (id, row)));
    }

    fn set_visit(&mut self, cluster: &mut Cluster, id: i64, row: Option<(Cell, Cell)>) {
        cluster.write("visits", id, row.map(|(shop, spent)| json!({"shop": shop, "spent": spent})));
        self.visits.remove(&id);
        self.visits.extend(row.map(|row| (id, row)));
    }

    fn spent_at(&self, shop: i64) -> impl Iterator<Item = Cell> {
        self.visits.values().filter(move |it| it.0 == Some(shop)).map(|it| it.1)
    }

    fn shops_where(&self, test: impl Fn(i64, Cell) -> bool) -> Rows {
        let shops = self.shops.iter().filter(|(id, city)| test(**id, **city));
        shops.map(|(id, city)| vec![Some(*id), *city]).collect()
    }

    /// The ids of a full join on the shop and on `spent > city`.
    fn full_join(&self) -> Rows {
        let mut rows = Rows::new();
        for (shop, city) in &self.shops {
            let visits =
                self.visits.iter().filter(|(_, it)| it.0 == Some(*shop) && is_above(it.1, *city));
            rows.extend(visits.map(|(id, _)| vec![Some(*shop), Some(*id)]));
        }
        let alone = |side: usize, id: &i64| rows.iter().all(|row| row[side] != Some(*id));
        let shops = self.shops.keys().filter(|id| alone(0, id)).map(|id| vec![Some(*id), None]);
        let visits = self.visits.keys().filter(|id| alone(1, id)).map(|id| vec![None, Some(*id)]);
        [shops.chain(visits).collect(), rows.clone()].concat()
    }
}

fn is_above(a: Cell, b: Cell) -> bool {
    a.zip(b).is_some_and(|(a, b)| a > b)
}

fn as_json(rows: Rows) -> Vec<Vec<Json>> {
    sorted(rows.into_iter().map(|row| row.into_iter().map(Json::from).collect()))
}

/// Changes few rows often, so that their join keys change and their removals swap with their insertions.
#[track_caller]
fn check(select: &str, batch: Batch) {
    for seed in 0..12 {
        let mut service = service([[1, 1], [3, 3], [1, 4], [2, 3]][seed % 4]);
        let (mut cluster, mut tables) =
            (Cluster::start(&mut service, select, seed as u64), Tables::default());
        for step in 0..=120 {
            if step % 30 == 0 {
                assert_eq!(cluster.rows(), as_json(batch(&tables)), "seed {seed}: {tables:?}");
            }
            let [table, id, kind, a, b] =
                [3, 8, 5, 6, 6].map(|end| cluster.random.below(end) as i64);
            let [a, b] = [a, b].map(|it| Some(it).filter(|it| *it < 5));
            match table {
                0 => tables.set_shop(&mut cluster, id % 5, (kind > 0).then_some(a)),
                _ => tables.set_visit(&mut cluster, id, (kind > 0).then_some((a, b))),
            }
            cluster.work_a_little();
        }
        assert_eq!(service.problem_kinds(), []);
    }
}

#[test]
fn a_row_survives_a_change_of_its_join_key() {
    check("SELECT v.id, s.city FROM visits v, shops s WHERE v.shop = s.id", |it| {
        let row = |(id, (shop, _)): (&i64, &(Cell, Cell))| {
            Some(vec![Some(*id), *it.shops.get(&(*shop)?)?])
        };
        it.visits.iter().filter_map(row).collect()
    });
}

#[test]
fn an_outer_join_follows_its_further_conditions() {
    check(
        "SELECT s.id AS a, v.id AS b FROM shops s FULL JOIN visits v ON v.shop = s.id AND v.spent > s.city",
        Tables::full_join,
    );
}

#[test]
fn a_left_join_counts_no_visits_as_zero() {
    check(
        "SELECT s.id, s.city, COUNT(v.spent) FROM shops s LEFT JOIN visits v ON v.shop = s.id GROUP BY 1",
        |it| {
            let count = |id| Some(it.spent_at(id).flatten().count() as i64);
            it.shops.iter().map(|(id, city)| vec![Some(*id), *city, count(*id)]).collect()
        },
    );
}

#[test]
fn a_correlated_count_of_no_rows_is_zero() {
    check(
        "SELECT * FROM shops s WHERE (SELECT COUNT(*) FROM visits WHERE shop = s.id) < 2",
        |it| it.shops_where(|id, _| it.spent_at(id).count() < 2),
    );
}

#[test]
fn a_subquery_can_look_up_a_key_or_hold_another_one() {
    check(
        "SELECT id, (SELECT city FROM shops s WHERE s.id = v.shop) AS city FROM visits v",
        |it| {
            let city = |shop: Cell| *it.shops.get(&shop?)?;
            it.visits.iter().map(|(id, it)| vec![Some(*id), city(it.0)]).collect()
        },
    );
    let select = "SELECT * FROM shops s WHERE EXISTS (WITH c AS (SELECT * FROM shops WHERE city = 1) \
        SELECT 1 FROM visits WHERE shop = s.id HAVING COUNT(*) <= (SELECT COUNT(*) FROM c))";
    check(select, |it| {
        let most = it.shops.values().filter(|city| **city == Some(1)).count();
        it.shops_where(|id, _| it.spent_at(id).count() <= most)
    });
}

#[test]
fn not_in_is_empty_if_the_subquery_has_a_null() {
    check(
        "SELECT * FROM shops WHERE city NOT IN (SELECT spent FROM visits WHERE shop < 2)",
        |it| {
            let all = Vec::from_iter(it.spent_at(0).chain(it.spent_at(1)));
            it.shops_where(|_, city| {
                all.iter().all(|spent| city.is_some() && spent.is_some() && *spent != city)
            })
        },
    );
}

#[test]
fn exists_works_under_or() {
    check(
        "SELECT * FROM shops s WHERE city = 1 OR NOT EXISTS (SELECT 1 FROM visits WHERE shop = s.id AND spent > city)",
        |it| {
            it.shops_where(|id, city| {
                city == Some(1) || !it.spent_at(id).any(|spent| is_above(spent, city))
            })
        },
    );
}

#[test]
fn rows_follow_a_changing_mean() {
    check("SELECT id, spent FROM visits WHERE spent >= (SELECT AVG(city) FROM shops)", |it| {
        let (sum, count) =
            it.shops.values().flatten().fold((0, 0), |(sum, count), it| (sum + it, count + 1));
        let visits = it
            .visits
            .iter()
            .filter(|(_, it)| count > 0 && it.1.is_some_and(|it| it * count >= sum));
        visits.map(|(id, it)| vec![Some(*id), it.1]).collect()
    });
}

#[test]
fn duplicates_and_null_groups_are_rows() {
    check("SELECT city FROM shops UNION ALL SELECT MAX(spent) FROM visits GROUP BY shop", |it| {
        let mut groups = BTreeMap::<Cell, Cell>::new();
        for (shop, spent) in it.visits.values() {
            groups.insert(*shop, groups.get(shop).copied().flatten().max(*spent));
        }
        it.shops.values().chain(groups.values()).map(|it| vec![*it]).collect()
    });
}

#[test]
fn set_operations_treat_nulls_as_equal() {
    check(
        "SELECT city FROM shops EXCEPT SELECT shop FROM visits INTERSECT SELECT spent FROM visits",
        |it| {
            let (shops, sums): (BTreeSet<_>, BTreeSet<_>) = it.visits.values().copied().unzip();
            let cities = BTreeSet::from_iter(it.shops.values().copied());
            (&cities - &(&shops & &sums)).into_iter().map(|it| vec![it]).collect()
        },
    );
}

#[test]
fn a_row_moves_up_when_a_better_one_leaves() {
    check("SELECT spent, id FROM visits ORDER BY spent DESC, 2 LIMIT 3 OFFSET 1", |it| {
        let mut rows = Vec::from_iter(it.visits.iter().map(|(id, it)| vec![it.1, Some(*id)]));
        rows.sort_by_key(|row| (-row[0].unwrap_or(i64::MAX), row[1]));
        rows.into_iter().skip(1).take(3).collect()
    });
}

#[test]
fn two_bars_give_null_for_a_null() {
    check("SELECT id, CAST(shop || '1' || spent AS INT) AS n FROM visits", |it| {
        let number = |(shop, spent): (Cell, Cell)| Some(shop? * 100 + 10 + spent?);
        it.visits.iter().map(|(id, it)| vec![Some(*id), number(*it)]).collect()
    });
}

#[test]
fn a_new_mean_touches_only_the_rows_that_it_passes() {
    let select = "SELECT id, spent FROM visits WHERE spent > (SELECT AVG(spent) FROM visits)";
    let (mut cluster, mut tables) =
        (Cluster::start(&mut service([1, 2]), select, 1), Tables::default());
    (0..2_000).for_each(|id| tables.set_visit(&mut cluster, id, Some((None, Some(id)))));
    assert_eq!(cluster.rows().len(), 1_000);
    assert!(
        cluster.query.view.as_ref().is_some_and(|it| format!("{it:?}").contains("range: Some"))
    );
    cluster.sent_bytes = 0;
    tables.set_visit(&mut cluster, 0, Some((None, Some(6_000))));
    assert_eq!(cluster.rows().len(), 998);
    assert!(cluster.sent_bytes < 1_000, "{} bytes", cluster.sent_bytes);
}

#[test]
fn a_row_from_the_future_does_not_date_the_results() {
    let mut driver =
        service([1, 1]).start("CREATE MATERIALIZED VIEW v AS SELECT * FROM shops WHERE city > 0");
    driver.advance(std::time::Duration::from_secs(5)).unwrap();
    driver.send("shops", "1", r#"{"city": 0}"#, i64::MAX / 2).unwrap();
    driver.send("shops", "2", r#"{"city": 1}"#, 1_000).unwrap();
    let results = driver.read::<String, String>("V").unwrap();
    assert_eq!(
        Vec::from_iter(results.iter().map(|it| (it.key.as_str(), it.timestamp))),
        [("2", 5_000)]
    );
}

/// Each of these has about 60,000 results for one change. The tasks commit and restart in the middle of it.
#[test]
fn a_change_with_many_results_is_emitted_in_parts() {
    let cases: [(_, Batch); 2] = [
        (
            "SELECT s.id AS a, v.id AS b FROM shops s FULL JOIN visits v ON v.shop = s.id AND v.spent > s.city",
            Tables::full_join,
        ),
        ("SELECT s.city FROM shops s, visits v, visits w WHERE v.id < 250 AND w.id < 250", |it| {
            vec![vec![it.shops[&1]]; 250 * 250]
        }),
    ];
    for (visits_count, (select, batch)) in [30_000, 250].into_iter().zip(cases) {
        let (mut cluster, mut tables) =
            (Cluster::start(&mut service([1, 1]), select, 2), Tables::default());
        for id in 0..visits_count {
            tables.set_visit(&mut cluster, id, Some((Some(1), Some(id % 100))));
        }
        cluster.rows();
        cluster.burst_max = 0;
        tables.set_shop(&mut cluster, 1, Some(Some(0)));
        (0..3).for_each(|_| cluster.work_a_little());
        tables.set_shop(&mut cluster, 1, Some(Some(90)));
        assert!(cluster.rows() == as_json(batch(&tables)), "{select}");
        assert!((5_000..45_000).contains(&cluster.burst_max), "{select}: {}", cluster.burst_max);
    }
}
