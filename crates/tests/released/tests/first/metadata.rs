//! Programs of users of `headwater-metadata`.

#[test]
fn config_server() {
    fn program() -> Result<(), impl std::fmt::Debug> {
        use headwater_metadata::config::ServerConfig;

        let config = ServerConfig::builder()
            .properties("server.properties", "num.partitions=4\nlog.dirs=/var/lib/headwater\n")?
            .assignment("listeners=PLAINTEXT://127.0.0.1:19092")?
            .build()?;
        assert_eq!(config.listeners[0].port, 19092);
        assert_eq!(config.log_dirs[0].to_str(), Some("/var/lib/headwater"));
        Ok::<(), headwater_metadata::config::ServerConfigError>(())
    }
    program().unwrap();
}

#[test]
fn image_export() {
    use headwater_metadata::image::{Image, ImageBuilder};

    let image = Image::default();
    let mut again = ImageBuilder::new(&Image::default());
    for record in image.to_records() {
        again.apply(&record).unwrap();
    }
    assert_eq!(again.finish(image.position()), image);
}

#[test]
fn image() {
    use headwater_metadata::image::Image;

    let image = Image::default();
    assert!(image.topic_named("orders").is_none());
    assert_eq!(image.topic_count(), 0);
}

#[test]
fn first_steps() {
    use headwater_metadata::command::{Command, CreateTopics, NewTopic};
    use headwater_metadata::decide::{DecideContext, Policy, decide};
    use headwater_metadata::image::Image;

    let mut next = 0u8;
    let mut ids = || {
        next += 1;
        [next; 16]
    };
    let policy = Policy::free();
    let mut context = DecideContext::new(0, &mut ids, &policy);
    let topic = NewTopic { name: "orders".into(), partitions: 3, ..NewTopic::default() };
    let command = Command::CreateTopics(CreateTopics { topics: vec![topic], validate_only: false });

    let decision = decide(&Image::default(), &command, &mut context).unwrap();
    assert!(decision.records.is_empty(), "there is no broker to hold it yet");
}
