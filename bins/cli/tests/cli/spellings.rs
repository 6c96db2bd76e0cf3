//! The command lines of rpk and kcat.

use crate::command_line::closed_port;
use crate::desk::Desk;
use headwater_broker::testing::TestBroker;

#[test]
fn the_common_spellings_work() {
    let broker = TestBroker::start();
    let desk = Desk::at(broker.bootstrap());
    desk.ok("topic create t -p 1", "");
    desk.ok("-o json topic produce t -K : -Z", "a:1\nb:\nc:3\n");
    for (line, expected) in [
        ("topic consume t -o -1 -e", "3\n"),
        ("topic consume t --offset start --num 1", "1\n"),
        ("consume t -o beginning -c 1 -o table", "1\n"),
        ("consume t -o2 -e -f %k=%v", "c=3"),
        ("consume t -e -f %S,", "1,-1,1,"),
        ("consume t -o end -e", ""),
    ] {
        assert_eq!(desk.ok(line, ""), expected, "{line}");
    }
    assert!(desk.ok("topic consume t -n 1 -f json", "").contains(r#""key":"a""#));
    assert!(desk.ok("topic consume --help", "").contains("$ headwater consume"));

    desk.ok("produce t -K :", "d:\n");
    assert_eq!(desk.ok("consume t -o -1 -e -f %S", ""), "0", "only -Z makes a tombstone");

    desk.ok("produce t -H a:b:c -H d:e=f", "x\n");
    let record = desk.ok("consume t -o -1 -e -f json", "");
    assert!(record.contains(r#""b:c""#) && record.contains(r#""d:e""#), "{record}");
}

#[test]
fn the_others_get_our_spelling() {
    let (_port, address) = closed_port();
    let desk = Desk::at(address);
    for (line, tip) in [
        ("cluster info", "`headwater cluster describe`"),
        ("--profile topic cluster config set a b", "config alter --cluster"),
        ("topic add-partitions t -n 2", "with the new total"),
        ("topic trim-prefix t -o 5", "--to-offset OFFSET --execute"),
        ("topic delete-records t -p 0 --to-offset -1", "leave out --to-offset"),
        ("topic delete-records t -p 0 --to-offset end", "leave out --to-offset"),
        ("schema compatibility s --level NONE", "`--set LEVEL`"),
        ("schema delete s --schema-version 1", "`--version NUMBER`"),
        ("schema delete s --version latest", "the version's number"),
        ("feature describe", "feature list"),
        ("feature upgrade --feature a=1", "feature set"),
        ("feature downgrade", "--downgrade"),
        ("feature set metadata.version=4.3-IV0", "not a release"),
        ("topic list -X tls.enabled=false", "security.protocol=PLAINTEXT"),
        ("topic alter-config t --set a=b", "config alter --topic"),
        ("topic create t --replicas 3", "--replication-factor"),
        ("topic list --brokers a:1", "`-b HOST:PORT`"),
        ("group seek g --to start", "reset-offsets"),
        ("registry schema create s --schema f", "schema register"),
        ("security acl create --allow-principal a", "acl add"),
        ("security user create a", "user set"),
        ("topic consume t -o :end", "--until-end"),
        ("topic produce t -f %k", "--key-separator"),
        ("consume -t t", "the topic follows"),
        ("-b a:1 -C -t t", "`headwater consume TOPIC`"),
        ("-X list", "-X takes"),
    ] {
        desk.says(line, "", 2, tip);
    }
}
