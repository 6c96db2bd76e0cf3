//! Each rule of the comparison, in both directions.

use proptest::prelude::*;

use super::{changes, parse_with, schema};

/// Checks the differences from `a` to `b` and back. `@` stands for `path`, and `_CM` for
/// `_CONTENT_MODEL`.
#[track_caller]
fn both_ways(a: &str, b: &str, path: &str, forth: &str, back: &str) {
    let (a, b) = (schema(a), schema(b));
    let spelled =
        |text: &str| text.replace('@', &format!(" #/{path}")).replace("_CM", "_CONTENT_MODEL");
    assert_eq!(changes(&a, &b).join(", "), spelled(forth));
    assert_eq!(changes(&b, &a).join(", "), spelled(back), "on the way back");
}

#[test]
fn a_bound_may_only_widen() {
    for (kind, keywords) in [
        ("string", "Length _LENGTH"),
        ("number", "imum IMUM"),
        ("object", "Properties _PROPERTIES"),
        ("array", "Items _ITEMS"),
        ("array", "Contains _CONTAINS"),
    ] {
        let (keyword, rule) = keywords.split_once(' ').unwrap();
        let (max, min) = (format!("max{keyword}"), format!("min{keyword}"));
        bound(kind, &max, &format!("MAX{rule}"), ["", "!"]);
        bound(kind, &min, &format!("MIN{rule}"), ["!", ""]);
    }
    bound("integer", "exclusiveMaximum", "EXCLUSIVE_MAXIMUM", ["", "!"]);
    bound("integer", "exclusiveMinimum", "EXCLUSIVE_MINIMUM", ["!", ""]);
    both_ways("{'maximum':7}", "{'maximum':7.0}", "", "", "");

    fn bound(kind: &str, keyword: &str, rule: &str, [up, down]: [&str; 2]) {
        let with = |value| format!("{{'type':'{kind}','{keyword}':{value}}}");
        let without = format!("{{'type':'{kind}'}}");
        both_ways(
            &without,
            &with(3),
            keyword,
            &format!("!{rule}_ADDED@"),
            &format!("{rule}_REMOVED@"),
        );
        let (up, down) = (format!("{up}{rule}_INCREASED@"), format!("{down}{rule}_DECREASED@"));
        both_ways(&with(3), &with(40), keyword, &up, &down);
    }
}

#[test]
fn types_and_annotations() {
    both_ways("{'type':'null'}", "{'type':'boolean'}", "", "!TYPE_CHANGED@", "!TYPE_CHANGED@");
    both_ways("{'type':'null'}", "true", "", "", "!TYPE_CHANGED@");
    both_ways("false", "{'type':'null'}", "", "", "!TYPE_CHANGED@");
    let bytes = |kind| format!("{{'type':'{kind}','connect.type':'bytes'}}");
    both_ways(&bytes("string"), &bytes("number"), "", "", "");
    let all = "ID_CHANGED@, TITLE_CHANGED@, DESCRIPTION_CHANGED@, DEFAULT_CHANGED@";
    both_ways("{}", "{'$id':'a','title':'b','description':'c','default':null}", "", all, all);
}

#[test]
fn patterns_multiples_and_values() {
    let (plain, hex) = ("{'type':'string'}", "{'pattern':'^0x'}");
    both_ways(plain, hex, "pattern", "!PATTERN_ADDED@", "PATTERN_REMOVED@");
    both_ways("{'pattern':'^0b'}", hex, "pattern", "!PATTERN_CHANGED@", "!PATTERN_CHANGED@");
    let of = |step| format!("{{'multipleOf':{step}}}");
    let at = "multipleOf";
    both_ways("{'type':'number'}", &of("4"), at, "!MULTIPLE_OF_ADDED@", "MULTIPLE_OF_REMOVED@");
    for (small, large) in [("0.1", "0.3"), ("0.25", "1"), ("4", "1e20")] {
        both_ways(&of(small), &of(large), at, "!MULTIPLE_OF_EXPANDED@", "MULTIPLE_OF_REDUCED@");
    }
    both_ways(&of("3"), &of("1e20"), at, "!MULTIPLE_OF_CHANGED@", "!MULTIPLE_OF_CHANGED@");
    let (two, changed) = ("{'enum':[1,{'a':1,'b':2}]}", "!ENUM_ARRAY_CHANGED@");
    both_ways(
        two,
        "{'enum':[{'b':2,'a':1},null,1]}",
        "enum",
        "ENUM_ARRAY_EXTENDED@",
        "!ENUM_ARRAY_NARROWED@",
    );
    both_ways(two, "{'enum':['1']}", "enum", changed, changed);
    both_ways("{'const':1}", "{'const':2}", "const", changed, changed);
    both_ways(
        "{'not':{'enum':[1]}}",
        "{'not':{'enum':[1,2]}}",
        "not",
        "!NOT_TYPE_EXTENDED@",
        "NOT_TYPE_NARROWED@",
    );
}

#[test]
fn a_property_that_one_side_lists_meets_the_content_model_of_the_other() {
    let check = |model: &str, property: &str, more: &str, added: &str, removed: &str| {
        let with = format!("{{MODERN,{model},'properties':{{'zip':{property}}}{more}}}");
        both_ways(&format!("{{MODERN,{model}}}"), &with, "properties/zip", added, removed);
    };
    let (plain, default) = ("{'type':'null'}", "{'type':'null','default':null}");
    let required = ",'required':['zip']";
    let (open, removed) = ("'type':'object'", "PROPERTY_REMOVED_FROM_OPEN_CM@");
    check(open, plain, "", "!OPTIONAL_PROPERTY_ADDED_TO_OPEN_CM@", removed);
    check(open, plain, required, "!REQUIRED_PROPERTY_ADDED_TO_OPEN_CM@", removed);
    check(open, default, required, "!REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CM@", removed);
    check(open, "{}", "", "PROPERTY_WITH_EMPTY_SCHEMA_ADDED_TO_OPEN_CM@", removed);
    let optional = "OPTIONAL_PROPERTY_ADDED_TO_UNOPEN_CM@";
    for closed in [
        "'additionalProperties':false",
        "'unevaluatedProperties':false",
        "'patternProperties':{'^i':{}}",
    ] {
        let removed = "!PROPERTY_REMOVED_FROM_CLOSED_CM@";
        check(closed, plain, "", optional, removed);
        check(closed, plain, required, "!REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CM@", removed);
        check(
            closed,
            default,
            required,
            "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_UNOPEN_CM@",
            removed,
        );
        check(closed, "false", "", optional, "PROPERTY_WITH_FALSE_REMOVED_FROM_CLOSED_CM@");
    }
    for partial in [
        "'additionalProperties':{'type':'null'}",
        "'unevaluatedProperties':{'type':'null'}",
        "'patternProperties':{'^i':false,'i(?=p)':{'type':'null'}}",
    ] {
        let covered = format!("PROPERTY_ADDED_IS_COVERED_BY_PARTIALLY_OPEN_CM@, {optional}");
        let removed = "!TYPE_CHANGED@, !PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CM@";
        check(partial, "true", "", &covered, removed);
        let added = format!(
            "!TYPE_CHANGED@, !PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CM@, {optional}"
        );
        check(partial, "false", "", &added, "PROPERTY_REMOVED_IS_COVERED_BY_PARTIALLY_OPEN_CM@");
    }
    let java_only = r"'patternProperties':{'\\p{javaLowerCase}':{}}";
    let removed = "!PATTERN_UNSUPPORTED@, !PROPERTY_REMOVED_FROM_CLOSED_CM@";
    check(java_only, plain, "", &format!("!PATTERN_UNSUPPORTED@, {optional}"), removed);
}

#[test]
fn an_item_that_one_tuple_lists_meets_the_content_model_of_the_other() {
    for (start, rest) in [
        ("'items'", "additionalItems"),
        ("MODERN,'prefixItems'", "items"),
        ("MODERN,'prefixItems'", "unevaluatedItems"),
    ] {
        let check = |model: &str, item: &str, added: &str, removed: &str| {
            let tuple = |items: &str| format!("{{{start}:[{items}],'{rest}':{model}}}");
            both_ways(&tuple("{}"), &tuple(&format!("{{}},{item}")), "items/1", added, removed);
        };
        let null = "{'type':'null'}";
        check("true", null, "!ITEM_ADDED_TO_OPEN_CM@", "ITEM_REMOVED_FROM_OPEN_CM@");
        check(
            "true",
            "{}",
            "ITEM_WITH_EMPTY_SCHEMA_ADDED_TO_OPEN_CM@",
            "ITEM_REMOVED_FROM_OPEN_CM@",
        );
        check("false", null, "ITEM_ADDED_TO_CLOSED_CM@", "!ITEM_REMOVED_FROM_CLOSED_CM@");
        check(
            "false",
            "false",
            "ITEM_ADDED_TO_CLOSED_CM@",
            "ITEM_WITH_FALSE_REMOVED_FROM_CLOSED_CM@",
        );
        let removed = "!TYPE_CHANGED@, !ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CM@";
        check(null, "true", "ITEM_ADDED_IS_COVERED_BY_PARTIALLY_OPEN_CM@", removed);
        let added = "!TYPE_CHANGED@, !ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CM@";
        check(null, "false", added, "ITEM_REMOVED_IS_COVERED_BY_PARTIALLY_OPEN_CM@");
    }
    both_ways(
        "{'minItems':1}",
        "{'minItems':1,'items':{}}",
        "items",
        "!SCHEMA_ADDED@",
        "SCHEMA_REMOVED@",
    );
    let unique = |flag| format!("{{'uniqueItems':{flag}}}");
    both_ways(
        &unique(false),
        &unique(true),
        "uniqueItems",
        "!UNIQUE_ITEMS_ADDED@",
        "UNIQUE_ITEMS_REMOVED@",
    );
}

#[test]
fn a_content_model_may_only_open() {
    for (draft, keyword, rule) in [
        ("", "additionalProperties", "ADDITIONAL_PROPERTIES"),
        ("", "additionalItems", "ADDITIONAL_ITEMS"),
        ("MODERN,", "unevaluatedProperties", "UNEVALUATED_PROPERTIES"),
        ("MODERN,", "unevaluatedItems", "UNEVALUATED_ITEMS"),
    ] {
        let with = |model| format!("{{{draft}'{keyword}':{model}}}");
        let (whole, any) = (with("{'type':'integer'}"), with("{'type':'number'}"));
        let (added, removed) = (format!("{rule}_ADDED@"), format!("!{rule}_REMOVED@"));
        both_ways(&with("false"), &with("true"), keyword, &added, &removed);
        both_ways(&with("false"), &any, keyword, &added, &removed);
        both_ways(
            &any,
            &with("true"),
            keyword,
            &format!("{rule}_EXTENDED@"),
            &format!("!{rule}_NARROWED@"),
        );
        both_ways(&whole, &any, keyword, "TYPE_EXTENDED@", "!TYPE_NARROWED@");
    }
}

#[test]
fn required_properties_and_dependencies() {
    let check = |draft: &str, property: &str, forth| {
        let object = |names| {
            format!("{{{draft}'properties':{{'a':{property}}},'required':[{names}],'x':{{}}}}")
        };
        both_ways(&object(""), &object("'a'"), "required/a", forth, "REQUIRED_ATTRIBUTE_REMOVED@");
    };
    check("", "{}", "!REQUIRED_ATTRIBUTE_ADDED@");
    check("", "{'default':0}", "REQUIRED_ATTRIBUTE_WITH_DEFAULT_ADDED@");
    check("", "{'$ref':'#/x','default':0}", "!REQUIRED_ATTRIBUTE_ADDED@");
    check("MODERN,", "{'$ref':'#/x','default':0}", "REQUIRED_ATTRIBUTE_WITH_DEFAULT_ADDED@");
    for (names, schemas) in [
        ("'dependencies'", "'dependencies'"),
        ("MODERN,'dependentRequired'", "MODERN,'dependentSchemas'"),
    ] {
        let on = |keyword, value| format!("{{{keyword}:{{'a':{value}}}}}");
        let (none, one, at) = ("{'type':'object'}", on(names, "['b']"), "dependencies/a");
        both_ways(none, &one, at, "!DEPENDENCY_ARRAY_ADDED@", "DEPENDENCY_ARRAY_REMOVED@");
        both_ways(
            &one,
            &on(names, "['c','b']"),
            at,
            "!DEPENDENCY_ARRAY_EXTENDED@",
            "DEPENDENCY_ARRAY_NARROWED@",
        );
        both_ways(
            &one,
            &on(names, "['c']"),
            at,
            "!DEPENDENCY_ARRAY_CHANGED@",
            "!DEPENDENCY_ARRAY_CHANGED@",
        );
        both_ways(
            none,
            &on(schemas, "{}"),
            at,
            "!DEPENDENCY_SCHEMA_ADDED@",
            "DEPENDENCY_SCHEMA_REMOVED@",
        );
        both_ways(&on(schemas, "false"), &on(schemas, "{}"), at, "", "!TYPE_CHANGED@");
    }
}

#[test]
fn combinators() {
    let of = |keyword: &str, values: &[u8]| {
        let branches: Vec<_> = values.iter().map(|value| format!("{{'const':{value}}}")).collect();
        format!("{{'{keyword}Of':[{}]}}", branches.join(","))
    };
    let check = |a: String, b: String, forth, back| both_ways(&a, &b, "", forth, back);
    let (extended, changed) = ("COMBINED_TYPE_EXTENDED@", "!COMBINED_TYPE_CHANGED@");
    check(of("one", &[1, 2, 1]), of("one", &[2, 1]), "", "");
    check(of("any", &[1, 2]), of("any", &[3, 2, 1]), "SUM_TYPE_EXTENDED@", "!SUM_TYPE_NARROWED@");
    check(of("all", &[1]), of("all", &[2, 1]), "!PRODUCT_TYPE_EXTENDED@", "PRODUCT_TYPE_NARROWED@");
    check(of("one", &[1, 2]), of("any", &[1, 2]), extended, changed);
    check(of("one", &[1, 2]), of("all", &[1, 2]), changed, changed);
    check(of("any", &[1]), of("all", &[1]), extended, extended);
    check(
        of("all", &[1, 2]),
        of("one", &[2]),
        "COMBINED_TYPE_EXTENDED@, PRODUCT_TYPE_NARROWED@",
        changed,
    );
    let unmatched = "!COMBINED_TYPE_SUBSCHEMAS_CHANGED@";
    check(of("one", &[1, 2]), of("one", &[1, 3]), unmatched, unmatched);
    let plain = || "{'const':2}".to_owned();
    check(plain(), of("one", &[2]), "", "");
    check(plain(), of("one", &[1, 2]), "SUM_TYPE_EXTENDED@", "!TYPE_CHANGED@");
    check(plain(), of("all", &[1, 2]), "!TYPE_CHANGED@", "PRODUCT_TYPE_NARROWED@");
}

#[test]
fn a_branch_gives_up_its_twin_if_another_branch_needs_it() {
    let writer = schema("{'anyOf':[{'enum':[1,2]},{'enum':[2]}]}");
    let reader = schema("{'anyOf':[{'enum':[1,2]},{'enum':[1,3]}]}");
    assert_eq!(changes(&writer, &reader), ["!COMBINED_TYPE_SUBSCHEMAS_CHANGED #/"]);
    let writer = schema("{'anyOf':[{'enum':[1]},{'enum':[2]}]}");
    let extended = |at| format!("ENUM_ARRAY_EXTENDED #/anyOf/{at}/enum");
    assert_eq!(changes(&writer, &reader), [extended(0), extended(1)]);
}

#[test]
fn keywords_of_several_kinds_combine_as_the_draft_says() {
    let (narrowed, changed) = ("PRODUCT_TYPE_NARROWED@", "!TYPE_CHANGED@");
    both_ways("{'type':'integer','format':'int32'}", "{'type':'integer'}", "", narrowed, changed);
    both_ways("{MODERN,'type':'integer','format':'int32'}", "{'type':'integer'}", "", "", "");
    both_ways("{'type':'null','if':{},'then':{}}", "{'type':'null'}", "", narrowed, changed);
    both_ways("{'$ref':'#/x','x':{'const':1},'type':'null'}", "{'const':1}", "", "", "");
    both_ways(
        "{MODERN,'$ref':'#/x','x':{'const':1},'type':'null'}",
        "{'const':1}",
        "",
        narrowed,
        changed,
    );
    for draft in ["", "MODERN,"] {
        let list = |length| format!("{{{draft}'maxLength':{length},'type':['null','string']}}");
        both_ways(
            &list(1),
            &list(2),
            "anyOf/1/maxLength",
            "MAX_LENGTH_INCREASED@",
            "!COMBINED_TYPE_SUBSCHEMAS_CHANGED #/",
        );
    }
    let nested = "{MODERN,'allOf':[{'type':'null','const':null}]}";
    both_ways(nested, "{'allOf':[{'type':'null'},{'const':null}]}", "", "", "");
}

#[test]
fn recursive_schemas_compare_at_every_level() {
    let tree = |kind| {
        format!(
            "{{'properties':{{'next':{{'oneOf':[{{'type':'null'}},{{'$ref':'#'}}]}},'size':{{'type':'{kind}'}}}}}}"
        )
    };
    let back = "!COMBINED_TYPE_SUBSCHEMAS_CHANGED #/properties/next, !TYPE_NARROWED@";
    both_ways(&tree("integer"), &tree("number"), "properties/size", "TYPE_EXTENDED@", back);
    let unrolled = "{'items':{'items':{'type':'null'}}}";
    both_ways(
        "{'items':{'$ref':'#'}}",
        unrolled,
        "items/items",
        "!TYPE_CHANGED@",
        "!TYPE_CHANGED@",
    );
}

#[test]
fn a_change_in_an_import_is_listed_at_each_use_and_names_the_property() {
    let text = "{'properties':{'from':{'$ref':'place'},'to':{'$ref':'place'}}}";
    let with = |place| parse_with(text, &[("place", place)]).unwrap();
    let found = with("{'maxLength':4}").differences(&with("{'maxLength':5}"));
    assert_eq!(found.len(), 2);
    assert_eq!(
        found[1].to_string(),
        "MAX_LENGTH_DECREASED at #/properties/to/maxLength: \
         property \"to\": the reader's maxLength is below the writer's"
    );
}

fn any_schema() -> impl Strategy<Value = String> {
    let leaves = [
        "true",
        "false",
        "{'type':'integer'}",
        "{'type':['null','number']}",
        "{'enum':[1]}",
        "{'$ref':'#'}",
    ];
    prop::sample::select(leaves.to_vec()).prop_map(str::to_owned).prop_recursive(
        4,
        16,
        2,
        |inner| {
            let shapes = [
                "{'not':A}",
                "{'oneOf':[A,B]}",
                "{'allOf':[A],'anyOf':[B]}",
                "{'items':[A],'additionalItems':B}",
                "{'properties':{'a':A},'additionalProperties':B}",
                "{'properties':{'b':A},'patternProperties':{'a':B}}",
            ];
            (prop::sample::select(shapes.to_vec()), inner.clone(), inner)
                .prop_map(|(shape, a, b)| shape.replace('A', &a).replace('B', &b))
        },
    )
}

proptest! {
    #[test]
    fn a_schema_reads_itself_and_both_passes_of_the_solver_agree(a in any_schema(), b in any_schema()) {
        let reads = |writer: &str, reader: &str| {
            changes(&schema(writer), &schema(reader)).iter().all(|change| !change.starts_with('!'))
        };
        prop_assert!(reads(&a, &a));
        // Below a `not` only the first pass decides, with the roles swapped.
        let negated = |text: &str| format!("{{'not':{}}}", text.replace("'#'", "'#/not'"));
        prop_assert_eq!(reads(&a, &b), reads(&negated(&b), &negated(&a)));
    }
}
