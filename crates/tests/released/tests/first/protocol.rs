//! Programs of users of `headwater-protocol`.

#[test]
fn first_steps() {
    fn program() -> Result<(), impl std::fmt::Debug> {
        use headwater_protocol::header::{RequestHeader, encode_request};
        use headwater_protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic};
        use headwater_protocol::wire::{Reader, Writer};
        use headwater_protocol::{ApiKey, Message};

        let request = MetadataRequest {
            topics: Some(vec![MetadataRequestTopic {
                name: Some("orders".into()),
                ..MetadataRequestTopic::default()
            }]),
            ..MetadataRequest::default()
        };
        let mut writer = Writer::new();
        encode_request(&mut writer, &request, 12, 7, Some("example".into()))?;
        let frame = writer.into_bytes()?;

        let mut reader = Reader::new(frame);
        let header = RequestHeader::decode(&mut reader)?;
        assert_eq!(ApiKey::from_code(header.api_key), Some(ApiKey::Metadata));
        assert_eq!(header.correlation_id, 7);
        assert_eq!(MetadataRequest::decode(&mut reader, header.api_version)?, request);
        reader.finish()?;
        Ok::<(), Box<dyn std::error::Error>>(())
    }
    program().unwrap();
}

#[test]
fn records_build() {
    fn program() -> Result<(), impl std::fmt::Debug> {
        use headwater_protocol::records::{BatchBuilder, BatchOptions, Codec, NewRecord};

        let options = BatchOptions { compression: Codec::None.into(), ..BatchOptions::default() };
        let mut builder = BatchBuilder::new(options);
        builder.push(NewRecord { value: Some(b"hello"), ..NewRecord::default() })?;
        let batch = builder.finish()?;

        let records: Result<Vec<_>, _> = batch.records(1 << 20)?.into_iter().collect();
        assert_eq!(records?[0].value.as_deref(), Some(&b"hello"[..]));
        Ok::<(), headwater_protocol::records::BatchError>(())
    }
    program().unwrap();
}
