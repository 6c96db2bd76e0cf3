//! Which texts are schemas, how they print, and where their references lead.

use super::{changes, expand, parse_with, schema};

#[test]
fn the_canonical_text_keeps_the_order_and_the_normalized_text_sorts() {
    let parsed = schema(
        "{ 'title': 'Order', 'properties': { 'z': {'minimum': 1.50}, 'a': {'enum': [2, 1e3]} } }",
    );
    let canonical = "{'title':'Order','properties':{'z':{'minimum':1.50},'a':{'enum':[2,1E+3]}}}";
    assert_eq!(parsed.canonical(), expand(canonical));
    let normalized = "{'properties':{'a':{'enum':[2,1E+3]},'z':{'minimum':1.50}},'title':'Order'}";
    assert_eq!(parsed.normalized(), expand(normalized));
    assert_eq!(parsed.name().as_deref(), Some("Order"));
    assert_eq!(parsed.field_names(), ["z", "a"]);
    assert_eq!(parsed.formatted("resolved"), None);
}

#[test]
fn schemas_from_real_tools_pass() {
    for text in [
        "true",
        "{'type':'integer','connect.type':'int32','javaType':{'a':[1]},'format':'int32'}",
        "{'$schema':'http://example.com/own','required':['a','a'],'enum':[],'examples':3}",
        "{'$schema':'http://json-schema.org/draft-04/schema#','maximum':1,'exclusiveMaximum':true}",
        "{'$schema':'http://json-schema.org/draft/2019-09/schema#','items':[{}]}",
        "{'definitions':{'unused':{'type':'nonsense'}},'default':{'$ref':'nowhere'}}",
        "{'$ref':'http://json-schema.org/draft-07/schema#'}",
        "{MODERN,'$ref':'https://json-schema.org/draft/2020-12/meta/core'}",
        "{'$ref':'#'}",
        r"{'pattern':'^\\p{Alpha}++[]a(][^]*]\\Q(\\E(?i:x)\\(*$'}",
    ] {
        assert!(parse_with(text, &[]).is_ok(), "{text}: {:?}", parse_with(text, &[]));
    }
}

#[test]
fn a_refusal_names_the_place() {
    for (text, reason) in [
        ("{'type':", "line 1, column 9"),
        ("'string'", "# must be a schema"),
        ("{'properties':{'a':{'type':'int'}}}", "#/properties/a/type is not a type: \"int\""),
        ("{'type':['null',1]}", "#/type/1 must be a string"),
        ("{'properties':[]}", "#/properties must be an object"),
        ("{'type':'string','required':true}", "#/required must be an array"),
        ("{'oneOf':[{},3]}", "#/oneOf/1 must be a schema"),
        ("{'maxLength':1.5}", "#/maxLength must be an integer"),
        ("{'exclusiveMinimum':true}", "#/exclusiveMinimum must be a number"),
        ("{'multipleOf':0}", "#/multipleOf must not be zero"),
        ("{'uniqueItems':1}", "#/uniqueItems must be a boolean"),
        ("{'title':1}", "#/title must be a string"),
        ("{MODERN,'items':[{}]}", "#/items must be a schema"),
        ("{MODERN,'$defs':{'a':{'enum':1}}}", "#/$defs/a/enum must be an array"),
        ("{'items':{'$ref':'#/definitions/a'}}", "#/items/$ref names nothing"),
        ("{'pattern':'(a'}", "leaves a bracket open"),
        ("{'pattern':'a)'}", "did not open"),
        (r"{'pattern':'a\\'}", "ends with a backslash"),
        ("{'patternProperties':{'*':{}}}", "repeats nothing"),
    ] {
        let error = parse_with(text, &[]).unwrap_err();
        assert!(error.reason().contains(reason), "{text}: {error}");
    }
    let error = |import| parse_with("{'$ref':'a.json'}", &[("a.json", import)]).unwrap_err();
    assert!(error("{'type':1}").reason().starts_with("a.json#/type must"));
    assert!(error("{").reason().starts_with("import \"a.json\""));
}

#[test]
fn a_reference_to_a_server_or_a_file_is_not_followed() {
    let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    server.set_nonblocking(true).unwrap();
    let url = format!("http://{}/a.json", server.local_addr().unwrap());
    let file = concat!("file://", env!("CARGO_MANIFEST_DIR"), "/Cargo.toml").replace('\\', "/");
    for target in [&url, &file] {
        let error = parse_with(&format!("{{'$ref':'{target}'}}"), &[]).unwrap_err();
        assert!(error.reason().contains("never followed"), "{error}");
    }
    let unused = schema(&format!("{{'$schema':'{url}','definitions':{{'a':{{'$ref':'{url}'}}}}}}"));
    unused.as_json_schema().unwrap().check(&1.into()).unwrap();
    assert_eq!(server.accept().unwrap_err().kind(), std::io::ErrorKind::WouldBlock);
}

#[test]
fn every_form_of_reference_finds_its_target() {
    let target = "{'type':'null'}";
    let nested = "{'definitions':{'n':{'$ref':'#/definitions/m'},'m':{'type':'null'}}}";
    let cases: &[(&str, &[(&str, &str)])] = &[
        ("{'$ref':'#/x/a~1b~0c%20d/1','x':{'a/b~c d':[{},{'type':'null'}]}}", &[]),
        ("{'$ref':'#n','definitions':{'default':{'$id':'#n','type':'null'}}}", &[]),
        ("{MODERN,'$ref':'#n','$defs':{'a':{'$anchor':'n','type':'null'}}}", &[]),
        ("{MODERN,'$dynamicRef':'#n','$defs':{'a':{'$dynamicAnchor':'n','type':'null'}}}", &[]),
        ("{'$id':'urn:a:b','$ref':'urn:a:b#/x','x':{'type':'null'}}", &[]),
        ("{'$id':'http://a.test/b/c','$ref':'../d','x':{'$id':'/d','type':'null'}}", &[]),
        ("{'$ref':'#/x','x':{'$id':'x','$ref':'#/y','y':{'type':'null'}},'y':{}}", &[]),
        ("{'$ref':'#/x','x':{'$id':'/x','$ref':'#/y'},'y':{'type':'null'}}", &[]),
        ("{'$ref':'./n.json'}", &[("n.json", target)]),
        ("{'$ref':'../n.json'}", &[("n.json", "{}"), ("../n.json", target)]),
        ("{'$ref':'https://a.test/n#'}", &[("https://a.test/n", target)]),
        ("{'$id':'https://a.test/b/c','$ref':'https://a.test/b/n'}", &[("n", target)]),
        ("{'$id':'https://a.test/b/c','$ref':'n'}", &[("https://a.test/b/n", target)]),
        ("{'$ref':'n.json#/definitions/n'}", &[("n.json", nested)]),
        ("{'$ref':'d/a'}", &[("d/n", target), ("d/a", "{'$ref':'n'}")]),
        ("{'$ref':'a'}", &[("n", target), ("a", "{'$id':'http://b.test/a','$ref':'n'}")]),
    ];
    for (text, imports) in cases {
        let parsed = parse_with(text, imports).unwrap_or_else(|error| panic!("{text}: {error}"));
        let found = changes(&parsed, &schema(target));
        assert!(found.iter().all(|change| change == "ID_CHANGED #/"), "{text}: {found:?}");
        let view = parsed.as_json_schema().unwrap();
        let end = std::iter::successors(Some(view.root()), |node| view.resolve(node)).last();
        assert_eq!(end.unwrap().get("type").unwrap().as_str(), Some("null"), "{text}");
        assert!(view.check(&serde_json::Value::Null).is_ok() && view.check(&1.into()).is_err());
    }
}
