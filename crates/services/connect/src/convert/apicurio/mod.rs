//! Apicurio's `AvroConverter`. A record names its schema in a header, or after a magic byte.
//!
//! The version in the registry's URL chooses the defaults, as the Java libraries of that version have them.

mod api;

use super::body::{Body, IGNORES_TRAILING, Trailing, keep};
use super::mapping::{Mapping, Spare};
use super::registry::{AVRO, KEEPS_NULLS, filled, flag, only};
use super::writer::{Plan, Writer, Writers};
use super::{ConvertError, Part};
use api::{Api, Artifact, IdKind};
use bytes::Bytes;
use headwater_client::ConfigError;
use headwater_client::internal::http::{Authorization, ServiceClient};
use headwater_connector::{ByteString, Data, Finding, Kind, Setting, Settings};
use headwater_formats::{ProtobufNulls, Schema, schema_text};
use headwater_registry_client::{ParsedSchema, SchemaType};
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

const URL: Setting =
    Setting::text("apicurio.registry.url", "The URL, which ends in /apis/registry/v2 or /v3.");
const REGISTERS: Setting =
    flag("apicurio.registry.auto-register", "The converter registers new schemas.").or("false");
const LATEST: Setting =
    flag("apicurio.registry.find-latest", "Otherwise it writes with the latest version.")
        .or("false");
const VERSION: Setting =
    Setting::text("apicurio.registry.artifact.version", "Otherwise it writes with this version.");
const GROUP: Setting =
    Setting::text("apicurio.registry.artifact.group-id", "The artifacts' group.");
const ARTIFACT: Setting =
    Setting::text("apicurio.registry.artifact.artifact-id", "The artifact of all topics.");
const STRATEGY: Setting = Setting::text(
    "apicurio.registry.artifact-resolver-strategy",
    "The class that names artifacts.",
)
.or("TopicIdStrategy");
const HEADERS: Setting =
    flag("apicurio.registry.headers.enabled", "The id is in a header. The default of v2 is true.");
const IDS: Setting = Setting::text(
    "apicurio.registry.use-id",
    "The default is globalId for v2, and contentId for v3.",
)
.one_of(&["globalId", "contentId"]);
const AS_CONFLUENT: Setting =
    flag("apicurio.registry.as-confluent", "An id before the payload has 4 bytes, as with v3.");
const ID_HANDLER: Setting =
    Setting::text("apicurio.registry.id-handler", "The class that chooses 4 or 8 bytes.");
const USER: Setting = Setting::text("apicurio.registry.auth.username", "The registry's user.")
    .also(&["apicurio.auth.username"]);
const PASSWORD: Setting =
    Setting::new("apicurio.registry.auth.password", Kind::Password, "Its password.")
        .also(&["apicurio.auth.password"]);
const TRUSTED: Setting =
    Setting::text("apicurio.registry.tls.truststore.location", "The certificates to trust.")
        .also(&["apicurio.registry.request.ssl.truststore.location"]);
const TRUSTED_TYPE: Setting =
    Setting::text("apicurio.registry.tls.truststore.type", "The format of that file.")
        .also(&["apicurio.registry.request.ssl.truststore.type"])
        .or("JKS");
const TRUSTED_PASSWORD: Setting =
    Setting::new("apicurio.registry.tls.truststore.password", Kind::Password, "Its password.")
        .also(&["apicurio.registry.request.ssl.truststore.password"]);

const NO_OAUTH: &str = "the converter logs in only with a user and a password";
const NO_CERTIFICATE: &str = "the converter shows no client certificate";
const OWN: &[Setting] = &[
    URL.required(),
    REGISTERS,
    LATEST,
    VERSION,
    GROUP,
    ARTIFACT,
    STRATEGY,
    HEADERS,
    IDS,
    AS_CONFLUENT,
    ID_HANDLER,
    USER,
    PASSWORD,
    TRUSTED,
    TRUSTED_TYPE,
    TRUSTED_PASSWORD,
    KEEPS_NULLS,
    IGNORES_TRAILING,
    only("apicurio.registry.avro.encoding", "BINARY", "the converter writes binary Avro"),
    only("apicurio.registry.tls.trust-all", "false", "name the certificate in a truststore"),
    only("apicurio.registry.use-schema-from-headers", "false", "schemas are in the registry"),
    only("apicurio.registry.serde.contract-rules.enabled", "false", "the converter runs no rules"),
    Setting::refused("apicurio.*.client.secret", NO_OAUTH),
    Setting::refused("apicurio.registry.*.keystore.location", NO_CERTIFICATE),
    Setting::refused("apicurio.registry.tls.client-certificate", NO_CERTIFICATE),
    Setting::refused("apicurio.registry.tls.certificates", "use a truststore of the type PEM"),
    Setting::refused("apicurio.registry.headers.*.name", "the headers have their default names"),
    Setting::refused("apicurio.registry.request.headers.*", NO_OAUTH),
    Setting::refused("apicurio.registry.proxy.host", "the converter connects directly"),
    Setting::ignored("apicurio.registry.auto-register.if-exists"),
    Setting::ignored("apicurio.registry.check-period-ms"),
    Setting::ignored("apicurio.registry.retry-*"),
    Setting::ignored("schemas.cache.*"),
];

pub(super) fn settings() -> &'static [Setting] {
    static TABLE: LazyLock<Vec<Setting>> = LazyLock::new(|| [OWN, AVRO].concat());
    &TABLE
}

#[derive(Clone, Copy)]
enum Strategy {
    TopicAndPart,
    Topic,
    Record,
    TopicAndRecord,
}

pub(super) struct ApicurioConverter {
    api: Api,
    settings: Settings,
    part: Part,
    strategy: Strategy,
    uses_headers: bool,
    /// The length of an id before the payload.
    id_bytes: usize,
    /// The names of the headers with a global id, a content id and the encoding.
    header_names: [ByteString; 3],
    pub(super) trailing: Trailing,
    pub(super) writers: Writers,
    readers: BTreeMap<(IdKind, i64), Body>,
    /// The schema's id for the record that was just written, or for the one that is read next.
    header_id: Option<(IdKind, i64)>,
    /// The headers of the next record say that it is not binary.
    is_json: bool,
}

impl ApicurioConverter {
    pub(super) fn new(settings: &Settings, part: Part) -> Result<Self, Finding> {
        let api = api(settings)?;
        let class = |setting| settings.text(setting).rsplit('.').next().unwrap_or_default();
        let unknown =
            |it: Setting| Finding::new(it.name, "only Apicurio's own classes are supported");
        let strategy = match class(STRATEGY) {
            "TopicIdStrategy" => Strategy::TopicAndPart,
            "SimpleTopicIdStrategy" => Strategy::Topic,
            "RecordIdStrategy" => Strategy::Record,
            "TopicRecordIdStrategy" => Strategy::TopicAndRecord,
            _ => return Err(unknown(STRATEGY)),
        };
        let id_bytes = match class(ID_HANDLER) {
            _ if api.is_v2 && settings.flag(AS_CONFLUENT) => 4,
            "" if api.is_v2 => 8,
            "DefaultIdHandler" | "Legacy8ByteIdHandler" => 8,
            "" | "Default4ByteIdHandler" | "Legacy4ByteIdHandler" => 4,
            _ => return Err(unknown(ID_HANDLER)),
        };
        let names = [IdKind::Global.name(), IdKind::Content.name(), "encoding"];
        Ok(Self {
            uses_headers: settings.get(HEADERS).map_or(api.is_v2, |it| it == "true"),
            api,
            settings: settings.clone(),
            part,
            strategy,
            id_bytes,
            header_names: names.map(|name| format!("apicurio.{part}.{name}").into()),
            trailing: Trailing::new(settings, part),
            writers: Writers::default(),
            readers: BTreeMap::new(),
            header_id: None,
            is_json: false,
        })
    }

    pub(super) async fn encode(
        &mut self,
        topic: &str,
        data: &Data,
        out: &mut Vec<u8>,
    ) -> Result<bool, ConvertError> {
        self.header_id = None;
        if data.value.is_null() {
            return Ok(false);
        }
        let missing = || ConvertError::without_schema(self.part, SchemaType::Avro);
        let schema = data.schema.as_ref().ok_or_else(missing)?;
        let (id, outcome) = match self.writers.get(schema, topic) {
            Some(writer) => (writer.id, writer.write(&data.value, out)),
            None => {
                let writer = Box::pin(self.writer(topic, schema)).await?;
                let written = (writer.id, writer.write(&data.value, out));
                self.writers.insert(schema, topic, writer);
                written
            }
        };
        self.header_id = self.uses_headers.then_some((self.api.ids, id));
        outcome
    }

    /// Adds the headers that belong to the last [`encode`](Self::encode).
    pub(super) fn add_headers(&self, headers: &mut Vec<(ByteString, Option<Vec<u8>>)>) {
        let ([global, content, encoding], Some((kind, id))) = (&self.header_names, self.header_id)
        else {
            return;
        };
        let name = if kind == IdKind::Global { global } else { content };
        // A reader would prefer a global id that a transform or the source has passed on.
        headers.retain(|(old, _)| !self.header_names.contains(old));
        headers.push((name.clone(), Some(id.to_be_bytes().into())));
        headers.push((encoding.clone(), Some(b"BINARY".into())));
    }

    async fn writer(&self, topic: &str, schema: &Schema) -> Result<Writer, ConvertError> {
        let (text, _) = schema_text(schema, SchemaType::Avro)?;
        let own =
            ParsedSchema::parse(SchemaType::Avro, &text, &[]).map_err(ConvertError::record)?;
        let artifact = self.artifact(topic, own.name().as_deref())?;
        let version = self.settings.get(VERSION);
        let is_chosen = self.settings.flag(LATEST) || version.is_some();
        let registers = self.settings.flag(REGISTERS);
        let (id, parsed, spare) = if self.writers.is_preview && (registers || !is_chosen) {
            (0, own, Spare::Renamed)
        } else if registers {
            (self.api.register(&artifact, &text).await?, own, Spare::Renamed)
        } else if is_chosen {
            let id = self.api.version(&artifact, version).await?;
            (id, self.api.schema(self.api.ids, id).await?, Spare::Refused)
        } else {
            // Older registries also find a version whose fields are in another order.
            let id = self.api.look_up(&artifact, &text).await?;
            (id, self.api.schema(self.api.ids, id).await?, Spare::Renamed)
        };
        let prefix = match (self.uses_headers, self.id_bytes, i32::try_from(id)) {
            (true, ..) => Vec::new(),
            (_, 8, _) => [&[0][..], &id.to_be_bytes()].concat(),
            (_, _, Ok(id)) => [&[0][..], &id.to_be_bytes()].concat(),
            _ => return Err(ConvertError::record(format_args!("the id {id} needs 8 bytes"))),
        };
        let body = Body::new(&parsed, &[], ProtobufNulls::Zero)?;
        let mapping = Mapping::new(schema, body.codec().schema(), spare, filled(&self.settings))?;
        Ok(Writer { id, prefix, plan: Arc::new(Plan { body, mapping }), rules: None })
    }

    fn artifact(&self, topic: &str, record: Option<&str>) -> Result<Artifact, ConvertError> {
        let record = record.map(|name| name.rsplit_once('.').unwrap_or(("default", name)));
        let (group, id) = match (self.strategy, record) {
            (Strategy::TopicAndPart, _) => ("default", format!("{topic}-{}", self.part)),
            (Strategy::Topic, _) => ("default", topic.to_owned()),
            (Strategy::Record, Some((group, name))) => (group, name.to_owned()),
            (Strategy::TopicAndRecord, Some((group, name))) => (group, format!("{topic}-{name}")),
            (_, None) => {
                return Err(ConvertError::record("the strategy needs a schema with a name"));
            }
        };
        let group = self.settings.get(GROUP).unwrap_or(group).to_owned();
        Ok(Artifact { group, id: self.settings.get(ARTIFACT).map_or(id, str::to_owned) })
    }

    /// Reads the headers of the record for the next [`decode`](Self::decode). They count whatever the settings
    /// say, because Avro without a magic byte can begin with the same byte.
    pub(super) fn read_headers<'a>(
        &mut self,
        headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) {
        let mut values = [None; 3];
        for (name, value) in headers {
            let known = self.header_names.iter().position(|it| it.as_bytes() == name);
            if let Some(place) = known.and_then(|index| values.get_mut(index)) {
                *place = value;
            }
        }
        let [global, content, encoding] = values;
        let id =
            |kind, bytes: Option<&[u8]>| Some((kind, i64::from_be_bytes(bytes?.try_into().ok()?)));
        self.header_id = id(IdKind::Global, global).or_else(|| id(IdKind::Content, content));
        self.is_json = encoding.is_some_and(|it| it != b"BINARY");
    }

    pub(super) async fn decode(&mut self, bytes: &Bytes) -> Result<Data, ConvertError> {
        if self.is_json {
            return Err(ConvertError::record("the record's encoding is not BINARY"));
        }
        let (key, body) = match (self.header_id, bytes.split_at_checked(1 + self.id_bytes)) {
            (Some(key), _) => (key, bytes.clone()),
            (None, Some(([0, id @ ..], _))) => {
                let number = id.iter().fold(0, |number: i64, byte| number << 8 | i64::from(*byte));
                ((self.api.ids, number), bytes.slice(1 + id.len()..))
            }
            _ => return Err(ConvertError::record("the record names no schema of the registry")),
        };
        if let Some(reader) = self.readers.get(&key) {
            return reader.decode(&body, self.trailing);
        }
        let parsed = Box::pin(self.api.schema(key.0, key.1)).await?;
        let reader = Body::new(&parsed, &[], ProtobufNulls::Zero)?;
        keep(&mut self.readers, key, reader).decode(&body, self.trailing)
    }
}

fn api(settings: &Settings) -> Result<Api, Finding> {
    let url = settings.text(URL).trim_end_matches('/');
    let is_v2 = url.ends_with("/v2");
    if !(is_v2 || url.ends_with("/v3")) || !url.starts_with("http") || url.contains(['@', ',']) {
        let form =
            "it must be like http://HOST:8080/apis/registry/v3, with v2 or v3 and without a user";
        return Err(Finding::new(URL.name, form));
    }
    if settings.get(TRUSTED).is_some() && !url.starts_with("https:") {
        return Err(Finding::new(TRUSTED.name, "the registry's URL does not begin with https"));
    }
    let mut ssl = Vec::new();
    if let Some(file) = settings.get(TRUSTED) {
        ssl.push(("ssl.truststore.location", file));
        ssl.push(("ssl.truststore.type", settings.text(TRUSTED_TYPE)));
        ssl.extend(settings.get(TRUSTED_PASSWORD).map(|it| ("ssl.truststore.password", it)));
    }
    let client = ServiceClient::from_settings(url, ssl).map_err(|error| match error {
        ConfigError::Conflict { .. } => Finding::new(URL.name, error),
        _ => Finding::new(TRUSTED.name, error),
    })?;
    let login = settings.get(USER).map(|user| format!("{user}:{}", settings.text(PASSWORD)));
    let is_global = settings.get(IDS).map_or(is_v2, |it| it == IdKind::Global.name());
    Ok(Api {
        client: client.with_login(login.map(Authorization::basic)),
        is_v2,
        ids: if is_global { IdKind::Global } else { IdKind::Content },
    })
}
