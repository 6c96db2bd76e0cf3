//! Soft and hard deletes.

use super::{Rig, avro, holder};
use serde_json::json;

#[test]
fn a_soft_deleted_version_stays_readable_by_its_id() {
    let mut rig = Rig::new();
    rig.register("s", avro(&["a"]));
    rig.register("s", avro(&["a", "b?"]));
    assert_eq!(rig.code("DELETE /subjects/s/versions/2?permanent=true"), 40407);
    assert_eq!(rig.ok("DELETE /subjects/s/versions/latest"), 2);
    assert_eq!(rig.code("DELETE /subjects/s/versions/2"), 40406);
    assert_eq!(rig.code("GET /subjects/s/versions/2"), 40402);
    assert_eq!(rig.ok("GET /subjects/s/versions/2?deleted=true")["deleted"], true);
    assert_eq!(rig.ok("GET /subjects/s/versions/latest")["version"], 1);
    assert_eq!(rig.ok("GET /subjects/s/versions?deletedOnly=true"), json!([2]));
    assert_eq!(rig.ok("GET /schemas/ids/2")["schema"], avro(&["a", "b?"])["schema"]);
    assert_eq!(rig.ok("GET /schemas/ids/2/subjects"), json!([]));
    // It comes back with its id, as a new version.
    assert_eq!(rig.register("s", avro(&["a", "b?"])), 2);
    assert_eq!(rig.ok("GET /subjects/s/versions?deleted=true"), json!([1, 3]));
    rig.survives_compaction();
}

#[test]
fn a_subject_goes_in_two_steps_and_takes_its_settings() {
    let mut rig = Rig::new();
    rig.register("s", avro(&["a"]));
    rig.register("other", avro(&["a"]));
    rig.register("s", avro(&["a", "b?"]));
    rig.send("PUT /config/s", json!({"compatibility": "FULL"}));
    assert_eq!(rig.code("DELETE /subjects/s?permanent=true"), 40405);
    assert_eq!(rig.ok("DELETE /subjects/s"), json!([1, 2]));
    assert_eq!(rig.code("DELETE /subjects/s"), 40404);
    assert_eq!(rig.code("GET /config/s"), 40408);
    assert_eq!(rig.ok("GET /subjects"), json!(["other"]));
    assert_eq!(rig.ok("GET /subjects?deletedOnly=true"), json!(["s"]));
    let mut rig = rig.survives_compaction();
    assert_eq!(rig.ok("DELETE /subjects/s?permanent=true"), json!([1, 2]));
    assert_eq!(rig.code("GET /schemas/ids/2"), 40403);
    assert_eq!(rig.ok("GET /schemas/ids/1/subjects"), json!(["other"]));
    assert_eq!(rig.send("POST /subjects/s/versions", avro(&["c"]))["version"], 1);
    rig.survives_compaction();
}

#[test]
fn an_id_is_not_given_again_after_a_hard_delete_and_compaction() {
    let mut rig = Rig::new();
    rig.register("s", avro(&["a"]));
    rig.ok("DELETE /subjects/s/versions/1");
    rig.ok("DELETE /subjects/s/versions/1?permanent=true");
    assert_eq!(rig.compacted().register("s", avro(&["b"])), 2);
}

#[test]
fn a_reference_counts_in_its_context_and_ends_with_its_version() {
    let mut rig = Rig::new();
    rig.register("r", avro(&["a"]));
    rig.register(":.c:r", avro(&["a"]));
    let id = rig.register(":.c:h", holder("r", 1));
    let mut rig = rig.survives_compaction();
    assert_eq!(rig.ok("GET /subjects/r/versions/1/referencedby"), json!([]));
    assert_eq!(rig.ok("GET /subjects/:.c:r/versions/1/referencedby"), json!([id]));
    rig.ok("DELETE /subjects/:.c:h");
    rig.ok("DELETE /subjects/:.c:h?permanent=true");
    // This version has the subject and the number of the deleted one.
    rig.register(":.c:h", avro(&["b"]));
    assert_eq!(rig.ok("GET /subjects/:.c:r/versions/1/referencedby"), json!([]));
}

#[test]
fn a_version_stays_while_another_refers_to_it() {
    let mut rig = Rig::new();
    rig.register("r", avro(&["a"]));
    rig.register("h", holder("r", 1));
    assert_eq!(rig.code("DELETE /subjects/r"), 42206);
    assert_eq!(rig.code("DELETE /subjects/r/versions/1"), 42206);
    rig.ok("DELETE /subjects/h");
    rig.ok("DELETE /subjects/r");
    assert_eq!(rig.refuses("POST /subjects/new/versions", holder("r", 1)), 42201);
    // Records of the soft-deleted holder still need it.
    assert_eq!(rig.code("DELETE /subjects/r?permanent=true"), 42206);
    assert_eq!(rig.register("r", avro(&["a"])), 1);
    assert!(
        rig.ok("GET /schemas/ids/2?format=resolved")["schema"].as_str().unwrap().contains("\"a\"")
    );
    rig.ok("DELETE /subjects/h?permanent=true");
    assert_eq!(rig.ok("DELETE /subjects/r/versions/1?permanent=true"), 1);
}

#[test]
fn a_subject_that_refers_to_itself_can_be_deleted() {
    let mut rig = Rig::new();
    rig.send("PUT /config", json!({"compatibility": "NONE"}));
    rig.register("s", avro(&["a"]));
    rig.register("s", holder("s", 1));
    assert_eq!(rig.code("DELETE /subjects/s/versions/1"), 42206);
    assert_eq!(rig.ok("DELETE /subjects/s"), json!([1, 2]));
    assert_eq!(rig.ok("GET /subjects/s/versions/1/referencedby"), json!([2]));
    assert_eq!(rig.ok("GET /schemas/ids/2")["deleted"], true);
    assert_eq!(rig.ok("DELETE /subjects/s?permanent=true"), json!([1, 2]));
}
