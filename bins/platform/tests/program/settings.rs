//! The command line and the sources of settings. `--check` binds nothing and connects to nothing.

use crate::support::*;
use tempfile::TempDir;

#[test]
fn options_win_over_variables_and_variables_over_the_file() {
    let folder = TempDir::new().unwrap();
    let file =
        "\u{feff}listeners = http://localhost:1 \r\nkafkastore.bootstrap.servers: file:1\r\n";
    std::fs::write(folder.path().join("f"), file).unwrap();
    let variable = ("SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS", "variable:1");
    for (options, variable, listener, brokers) in [
        ("", None, "localhost:1", "file:1"),
        ("--listen 2", Some(variable), "127.0.0.1:2", "variable:1"),
        ("--set kafkastore.bootstrap.servers=set:1", Some(variable), "localhost:1", "set:1"),
        ("--bootstrap-server option:1 --listen [::1]:3", Some(variable), "[::1]:3", "option:1"),
    ] {
        let said = format!(
            "registry listeners http://{listener} registry brokers {brokers} registry settings good"
        );
        let mut command = program(&folder, &format!("registry f --check {options}"));
        assert_eq!(finish(command.envs(variable)), (0, said));
    }
}

#[test]
fn the_broker_takes_its_variables_and_a_check_writes_nothing() {
    let folder = TempDir::new().unwrap();
    let (code, said) = finish(program(&folder, "--check").env("HEADWATER_LOG_DIRS", "elsewhere"));
    assert!(code == 0 && said.contains("/elsewhere broker settings good"), "{said}");
    assert!(said.ends_with(&PARTS.map(|part| format!("{part} settings good")).join(" ")), "{said}");
    assert_eq!(std::fs::read_dir(&folder).unwrap().count(), 0);
}

#[test]
fn a_mistake_is_named_and_gives_exit_code_2() {
    let folder = TempDir::new().unwrap();
    std::fs::write(folder.path().join("wide"), b"a\0=\0b\0").unwrap();
    for (line, expected) in [
        ("registry missing", "missing"),
        ("registry wide", "UTF-8"),
        ("registry --set nothing", "--set takes KEY=VALUE"),
        ("registry --listen 0.0.0.0:8081", "authentication.method=OPEN"),
        ("registry --set ssl.key.password=${file:/a:b}", "config provider"),
        ("registry --log loud", "loud"),
        (
            "--registry-set resource.extension.class=a.B",
            "registry: resource.extension.class: it cannot be honoured",
        ),
        ("sql --listen 0.0.0.0:8088", "authentication.method=OPEN"),
        ("--sql-set ksql.queries.file=a.sql", "sql: ksql.queries.file: it cannot be honoured"),
        ("--set num.partitions=many", "broker: "),
        ("--set a=b registry", "registry"),
        ("--without zookeeper", "broker, registry"),
        ("--without broker,registry,connect,sql,rest,console", "no part"),
        ("--bootstrap-server kafka:9092", "--without broker"),
    ] {
        let (code, said) = finish(program(&folder, line).arg("--check"));
        assert!(code == 2 && said.contains(expected), "{line}: {code} {said}");
    }
}

#[test]
fn each_service_takes_secrets_from_providers_hides_them_and_warns_of_a_misspelled_name() {
    let folder = TempDir::new().unwrap();
    std::fs::write(folder.path().join("secrets"), "listeners=http://localhost:7\npassword=hunter2")
        .unwrap();
    std::fs::write(folder.path().join("password"), "hunter2\n").unwrap();
    let providers = "config.providers=file,env,directory
        config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
        config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
        config.providers.directory.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider";
    for part in &PARTS[1..] {
        let check = |lines: &str| {
            std::fs::write(folder.path().join("f"), format!("{providers}\n{lines}")).unwrap();
            let (code, said) =
                finish(program(&folder, &format!("{part} f --check")).env("PASSWORD", "hunter2"));
            assert!(!said.contains("hunter2"), "{part}: {said}");
            (code, said)
        };
        let (code, said) = check("listeners=${file:secrets:listeners}");
        assert!(code == 0 && said.contains("listeners http://localhost:7"), "{part}: {said}");
        assert!(!said.contains("unknown"), "{part}: {said}");
        // The error about a wrong number quotes its value.
        let wrong = "idle.timeout.ms: '[hidden]' is not a whole number";
        for (value, expected) in [
            ("${file:secrets:password}", wrong),
            ("${env:PASSWORD}", wrong),
            ("${directory:.:password}", wrong),
            ("${file:secrets:other}", "the file secrets has no key other"),
            ("${vault:a:b}", "config provider"),
            (
                "${file:secrets:password}\nconfig.providers.file.param.allowed.paths=/none",
                "outside",
            ),
            (
                "${file:secrets:password}\nconfig.providers.file.param.allowed.path=/none",
                "takes only",
            ),
        ] {
            let (code, said) = check(&format!("idle.timeout.ms={value}"));
            assert!(code == 2 && said.contains(expected), "{part} {value}: {said}");
        }
    }
    let unused = "rest --check --set config.providers=k --set config.providers.k.class=a.Vault";
    let (code, said) = finish(&mut program(&folder, unused));
    assert!(code == 2 && said.contains("only Kafka's own providers"), "{said}");
}

#[test]
fn the_advice_of_an_error_works_in_the_file_that_has_the_services_settings() {
    let folder = TempDir::new().unwrap();
    let connector = r#"{"name": "c", "connector.class": "FileStreamSource", "topic": "${env:TOPIC}", "file": "in"}"#;
    let validate = "PUT /connector-plugins/FileStreamSource/config/validate";
    for (option, prefix) in [("--config", "connect."), ("--connect-config", "")] {
        let line = format!("{BROKER} --without registry,sql,rest,console {option} f");
        let mut lines = format!(
            "{prefix}config.providers=file\n{prefix}config.providers.file.class=FileConfigProvider\n"
        );
        let answers = |lines: &str| {
            std::fs::write(folder.path().join("f"), lines).unwrap();
            let mut node = Running::start(program(&folder, &line).env("TOPIC", "lines"));
            let worker = node.connect();
            let (_, checked) = ask(&worker, validate, "", connector);
            let (_, foreign) = ask(&worker, "GET /connectors", "host: elsewhere\r\n", "");
            node.stop();
            (checked, foreign)
        };
        let (advice, foreign) = answers(&lines);
        let words = advice.split(' ').map(|word| word.trim_end_matches(','));
        let named: Vec<_> =
            words.filter(|it| it.contains("providers") && it.contains('=')).collect();
        assert_eq!(named[0], format!("{prefix}config.providers=env,file"), "{advice}");
        let hosts = format!("{prefix}access.control.allow.hosts");
        assert!(foreign.contains(&format!(" {hosts}")), "{foreign}");

        lines += &format!("{}\n{hosts}=elsewhere", named.join("\n"));
        let (checked, foreign) = answers(&lines);
        assert!(!checked.contains("config provider"), "{checked}");
        assert_eq!(foreign, "[]");
    }
}

#[test]
fn an_error_in_the_settings_of_an_embedded_service_names_their_prefix() {
    let folder = TempDir::new().unwrap();
    let said = |line: &str| finish(program(&folder, line).arg("--check")).1;
    for part in &PARTS[1..] {
        let hint = format!("write `{part}.` before each setting");
        let embedded = said(&format!("--{part}-set idle.timeout.ms=soon"));
        assert!(embedded.contains("'soon'") && embedded.contains(&hint), "{embedded}");
        let alone = said(&format!("{part} --set idle.timeout.ms=soon"));
        assert!(alone.contains("'soon'") && !alone.contains(&hint), "{alone}");
    }
}

#[test]
fn a_strict_check_refuses_the_near_misses_in_each_servers_file() {
    let folder = TempDir::new().unwrap();
    for (part, own) in [
        ("registry", "schema.registry.group.id"),
        ("connect", "group.id"),
        ("sql", "host.name"),
        ("rest", "host.name"),
        ("console", "host.name"),
    ] {
        let check = |lines: String, options: &str| {
            std::fs::write(folder.path().join("f"), lines).unwrap();
            finish(&mut program(&folder, &format!("{part} f --check --strict {options}")))
        };
        let stock = format!("{own}=a\n{own}=a\nconfluent.support.metrics.enable=false");
        let (code, said) = check(stock, &format!("--set {own}=b"));
        assert_eq!(code, 0, "{part}: {said}");
        let wrong = format!("{own}=a\n{own}=b # note\nlistenres=a\nretention.ms=1\ntasks.max=1");
        let (code, said) = check(wrong, "");
        let refusal = said.split_once("headwater-platform: ").unwrap_or_default().1;
        let typo = "did you mean listeners?";
        for text in
            ["in lines 1 and 2", "put a comment on its own line", typo, "retention.ms", "tasks.max"]
        {
            assert!(code == 2 && refusal.contains(text), "{part}: {text}: {said}");
        }
        let (code, said) = check(String::new(), &format!("--set {own}=a --set {own}=b"));
        assert!(code == 2 && said.contains(&format!("--set: {own} has two values")), "{said}");
    }
}

#[test]
fn a_file_with_ineffective_settings_starts_and_says_so() {
    let folder = TempDir::new().unwrap();
    let lines = "num.partitions=2\nnum.partitions=3\nregistry.listenres=a";
    std::fs::write(folder.path().join("f"), lines).unwrap();
    let line =
        format!("{BROKER} --registry-listen 0 --without connect,sql,rest,console --config f");
    let (code, said) = finish(program(&folder, &line).args(["--check", "--log", "off"]));
    assert!(code == 0 && said.matches("warning no effect").count() == 2, "{said}");
    assert_eq!(finish(program(&folder, &line).args(["--check", "--strict"])).0, 2);

    // The Helm chart passes this option.
    let mut node = Running::start(program(&folder, &line).arg("--strict"));
    let (status, text) = ask(&node.registry(), "GET /readyz", "", "");
    assert!(status == 200 && text.contains("ineffective_settings: "), "{text}");
    let (code, said) = node.stop();
    assert_eq!(code, 0, "{said}");
}

#[test]
fn a_limit_may_be_as_high_as_a_long() {
    let folder = TempDir::new().unwrap();
    for start in [
        "sql --set ksql.max.push.queries",
        "rest --set consumer.instance.timeout.ms",
        "rest --set schema.registry.url=http://localhost:1 --set max.schemas.per.subject",
    ] {
        for (value, expected) in [(i128::from(i64::MAX), 0), (i128::from(i64::MAX) + 1, 2), (-1, 2)]
        {
            let (code, said) = finish(&mut program(&folder, &format!("{start}={value} --check")));
            assert_eq!(code, expected, "{start}={value}: {said}");
        }
    }
}

#[test]
fn the_api_of_another_release_is_refused_from_each_source() {
    const SETTING: &str = "api.compatibility=0.1.1";
    let folder = TempDir::new().unwrap();
    let write = |name: &str, text: &str| std::fs::write(folder.path().join(name), text).unwrap();
    write("own", SETTING);
    write("release", "0.1.1");
    let provider = "config.providers=dir\nconfig.providers.dir.class=DirectoryConfigProvider";
    write("provided", &format!("{provider}\napi.compatibility=${{dir:.:release}}"));
    for (part, prefix, step) in [
        ("rest", "KAFKA_REST", "with its stored text"),
        ("registry", "SCHEMA_REGISTRY", "the HTTP status 409"),
    ] {
        write("node", &format!("{part}.{SETTING}"));
        let of_node = format!("HEADWATER_{}_API_COMPATIBILITY", part.to_uppercase());
        let own = format!("{prefix}_API_COMPATIBILITY");
        for (line, variable) in [
            (format!("{part} own"), None),
            (format!("{part} provided"), None),
            (format!("{part} --set {SETTING}"), None),
            (part.to_owned(), Some(&own)),
            (format!("--{part}-config own"), None),
            (format!("--{part}-set {SETTING}"), None),
            ("--config node".to_owned(), None),
            (format!("--set {part}.{SETTING}"), None),
            (String::new(), Some(&own)),
            (String::new(), Some(&of_node)),
        ] {
            let mut command = program(&folder, &format!("{line} --check"));
            let (code, said) = finish(command.envs(variable.map(|name| (name, "0.1.1"))));
            assert!(code == 2 && said.contains(step), "{line} {variable:?}: {said}");
        }
    }
}

#[test]
fn version_and_help_succeed() {
    let folder = TempDir::new().unwrap();
    let (code, said) = finish(&mut program(&folder, "--version"));
    assert!(code == 0 && said.contains(env!("CARGO_PKG_VERSION")), "{said}");
    let (code, said) = finish(&mut program(&folder, "--help"));
    assert!(code == 0 && said.starts_with("A Kafka-compatible broker and"), "{said}");
}

#[test]
#[cfg(feature = "iceberg")]
fn the_warehouse_must_be_apart_from_the_brokers_data() {
    let folder = TempDir::new().unwrap();
    for (warehouse, expected_code, expected) in [
        ("headwater-data-lake", 0, "connect settings good"),
        ("lake --connect-set file.connectors.allowed.paths=.", 0, "other connectors can read"),
        ("./headwater-data/lake", 2, "overlaps the broker's log.dirs"),
        (".", 2, "overlaps the broker's log.dirs"),
        ("meta/lake --set metadata.log.dir=meta", 2, "metadata.log.dir"),
        ("s3://a --set remote.log.storage.url=s3://a/tier", 2, "overlaps the broker's remote"),
        ("s3://a/b/c --set remote.log.storage.url=s3://a/b/", 2, "overlaps the broker's remote"),
    ] {
        let line = format!("--check --set connect.iceberg.warehouse={warehouse}");
        let (code, said) = finish(&mut program(&folder, &line));
        assert!(code == expected_code && said.contains(expected), "{warehouse}: {code} {said}");
    }
    assert_eq!(std::fs::read_dir(&folder).unwrap().count(), 0);
}
