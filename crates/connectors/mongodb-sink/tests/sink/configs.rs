//! Configs that are rejected before a connection is opened.

use crate::harness::{configure, validate};

#[tokio::test]
async fn a_setting_that_would_have_no_effect_is_rejected() {
    let handler = "change.data.capture.handler=~cdc.mongodb.ChangeStreamHandler";
    let blocker = "post.processor.chain=~processor.BlockListValueProjector";
    for config in [
        "value.projection.list=password value.projection.type=BlockList",
        &format!("value.projection.type=AllowList {blocker}"),
        &format!("{blocker} value.projection.list=password {handler}"),
        "post.processor.chain=org.example.Masker",
        "field.renamer.mapping=[{oldName:'value.a',newName:'b'}]",
        "field.renamer.regexp=[{regexp:'a'}] post.processor.chain=~processor.field.renaming.RenameByRegExp",
        "field.value.transformer=org.example.Masker",
        "csfle.enabled=true",
        "change.data.capture.handler=~cdc.qlik.rdbms.RdbmsHandler",
        "namespace.mapper.value.collection.field=a",
        "namespace.mapper=~namespace.mapping.FieldPathNamespaceMapper",
        "document.id.strategy.partial.value.projection.list=a",
        "delete.on.null.values=true",
        "timeseries.expire.after.seconds=5",
        "timeseries.timefield.auto.convert.date.format=MMM timeseries.timefield=t timeseries.timefield.auto.convert=true",
        "topic.override.a.b.colection=c",
        "topic.override.a.b.value.projection.list=password",
        "mongo.errors.tolerance=all errors.deadletterqueue.topic.name=dead",
        "collection=system.users",
        "field.exclude.list=password sink.database=d",
        "collection.name.format=${table} sink.database=d",
    ] {
        let findings = validate("mongodb://127.0.0.1:21199", &format!("{config} database=d")).await;
        let name = config.split('=').next().unwrap();
        assert!(
            findings.len() == 1 && findings[0].starts_with(&format!("{name}: ")),
            "{config}: {findings:?}"
        );
    }
    assert!(
        validate("mongodb://127.0.0.1:21199/?w=east", "database=d").await[0].contains("w=majority")
    );
    let partly = "topics=a,b topic.override.a.database=d";
    assert_eq!(validate("mongodb://127.0.0.1:21199", partly).await, ["database: it is required"]);
}

#[test]
fn only_ids_from_records_make_a_copy() {
    for (ids, is_copy) in [("BsonOid", false), ("FullKey", true), ("ProvidedInValue", true)] {
        let config =
            format!("database=d document.id.strategy=~processor.id.strategy.{ids}Strategy");
        let (sink, settings) = configure("mongodb://127.0.0.1:21199", &config).unwrap();
        assert_eq!(sink.copies_tables(&settings), is_copy, "{ids}");
    }
}
