//! The table of the settings of both vendors.

use headwater_connector::{Kind, Setting, Settings, Syntax};

pub(crate) const fn number(
    name: &'static str,
    least: i64,
    greatest: i64,
    doc: &'static str,
) -> Setting {
    Setting::new(name, Kind::Long, doc).between(least, greatest)
}

pub(crate) const fn secret(name: &'static str, doc: &'static str) -> Setting {
    Setting::new(name, Kind::Password, doc)
}

const fn refused_secret(name: &'static str, reason: &'static str) -> Setting {
    let mut setting = Setting::refused(name, reason);
    setting.kind = Kind::Password;
    setting
}

/// Ten years keep all sums of times far from an overflow.
const DURATION_MS_MAX: i64 = 3650 * 86_400_000;
const NO_PROXY: &str = "set HTTPS_PROXY in the worker's environment";

pub(crate) const BUCKET: Setting = Setting::text("s3.bucket.name", "The bucket.")
    .required()
    .also(&["aws.s3.bucket.name", "aws_s3_bucket"]);
pub(crate) const REGION: Setting = Setting::text(
    "s3.region",
    "Its region. The default is `us-west-2` for Confluent's class and `us-east-1` for Aiven's.",
)
.also(&["aws.s3.region", "aws_s3_region"]);
pub(crate) const ENDPOINT: Setting =
    Setting::text("store.url", "The server, if it is not Amazon's.")
        .also(&["aws.s3.endpoint", "aws_s3_endpoint"]);
pub(crate) const PATH_STYLE: Setting = Setting::flag(
    "s3.path.style.access.enabled",
    "The bucket stands in the URL's path. Otherwise it stands in the host's name.",
)
.or("true");
pub(crate) const AUTHORITY: Setting = Setting::text(
    "s3.ssl.truststore.certificates",
    "The only authorities to trust, in PEM. By default the system's are trusted.",
);
pub(crate) const KEY_ID: Setting =
    secret("aws.access.key.id", "The access key. Without it the worker's environment logs in.")
        .also(&["aws_access_key_id"]);
pub(crate) const SECRET_KEY: Setting =
    secret("aws.secret.access.key", "Its secret.").also(&["aws_secret_access_key"]);
pub(crate) const TOKEN: Setting = secret("aws.session.token", "The token of a temporary key.");
pub(crate) const PROVIDER: Setting = Setting::text(
    "s3.credentials.provider.class",
    "The only place to look for a login, by the name of Amazon's or Confluent's class.",
)
.also(&["aws.credentials.provider"]);
pub(crate) const ROLE: Setting =
    Setting::text("s3.credentials.provider.sts.role.arn", "A role to assume with that login.")
        .also(&["aws.sts.role.arn"]);
pub(crate) const ROLE_SESSION: Setting =
    Setting::text("s3.credentials.provider.sts.role.session.name", "The name of its session.")
        .or("headwater")
        .also(&["aws.sts.role.session.name"]);
pub(crate) const ROLE_EXTERNAL_ID: Setting = secret(
    "s3.credentials.provider.sts.role.external.id",
    "The external id that the role demands.",
)
.also(&["aws.sts.role.external.id"]);
pub(crate) const ROLE_SECONDS: Setting =
    number("aws.sts.role.session.duration", 900, 43_200, "The seconds that a session lasts.")
        .or("3600");
pub(crate) const STS_REGION: Setting = Setting::text(
    "s3.credentials.provider.sts.region",
    "The region of the token service. The default is the bucket's.",
);
pub(crate) const STS_ENDPOINT: Setting =
    Setting::text("aws.sts.config.endpoint", "The token service, if it is not that of the region.");
pub(crate) const OTHER_STS: Setting =
    secret("s3.credentials.provider.sts.*", "Any other setting of the token service is refused.")
        .also(&["aws.sts.*"]);
pub(crate) const STS: [Setting; 6] =
    [ROLE, ROLE_SESSION, ROLE_EXTERNAL_ID, ROLE_SECONDS, STS_REGION, STS_ENDPOINT];
pub(crate) const DIGEST: Setting =
    Setting::flag("s3.send.digest", "Each upload has a SHA-256 checksum. Object Lock needs it.");
pub(crate) const TAGGING: Setting = Setting::flag(
    "s3.object.tagging",
    "Each file gets the tags `startOffset`, `endOffset` and `recordCount`.",
);
pub(crate) const EXTRA_TAGS: Setting =
    Setting::list("s3.object.tagging.key.value.pairs", "Further tags, as `key:value`.");
pub(crate) const TAGGING_ERRORS: Setting = Setting::text(
    "s3.object.behavior.on.tagging.error",
    "With `ignore`, a file whose tags the server rejects stays without them.",
)
.or("ignore")
.one_of(&["ignore", "fail"]);
pub(crate) const ENCRYPTION: Setting = Setting::text("s3.ssea.name", "Server-side encryption.")
    .one_of(&["AES256", "aws:kms", "aws:kms:dsse"])
    .also(&["aws.s3.sse.algorithm"]);
pub(crate) const KMS_KEY: Setting = Setting::text("s3.sse.kms.key.id", "The key for `aws:kms`.");
pub(crate) const OWN_KEY: Setting =
    secret("s3.sse.customer.key", "Your own key for `AES256`, in Base64.");
pub(crate) const ACL: Setting = Setting::text("s3.acl.canned", "The ACL of new files.").one_of(&[
    "private",
    "public-read",
    "public-read-write",
    "authenticated-read",
    "aws-exec-read",
    "bucket-owner-read",
    "bucket-owner-full-control",
]);
pub(crate) const RETRIES: Setting =
    number("s3.part.retries", 0, 100, "After so many retries of a request, the task restarts.")
        .or("3")
        .also(&["aws.s3.backoff.max.retries"]);
pub(crate) const PAUSE: Setting =
    number("s3.retry.backoff.ms", 0, 60_000, "The first pause before a retry.")
        .or("200")
        .also(&["aws.s3.backoff.delay.ms"]);
pub(crate) const PART_BYTES: Setting =
    number("s3.part.size", 5 << 20, i32::MAX as i64, "A file is uploaded in parts of this size.")
        .or("5242880")
        .also(&["aws.s3.part.size.bytes"]);
pub(crate) const MEMORY: Setting = number(
    "s3.memory.bytes",
    1 << 16,
    1 << 40,
    "The open files of all S3 tasks of the worker move to a temporary file when they hold more memory than this.",
)
.or("33554432");
pub(crate) const SPILL: Setting = number(
    "s3.spill.bytes",
    0,
    1 << 40,
    "The size of that temporary file. Files close early when it is full.",
)
.or("4294967296");
pub(crate) const KEEPS_FILES: Setting = Setting::flag(
    "enable.conditional.writes",
    "A file replaces only one that this connector has written from the same records. Turn it off to replace any.",
)
.or("true");
pub(crate) const COMMIT_DIR: Setting = Setting::text(
    "s3.commit.dir",
    "The directory of the commit records. The default is `_headwater` in the directory of all files.",
);
pub(crate) const CONDITIONAL: Setting = Setting::flag(
    "s3.conditional.writes",
    "Turn it off for a server without `If-Match`. A task that has lost its partition may then repeat records.",
)
.or("true");

pub(crate) const RECORDS: Setting = number(
    "flush.size",
    0,
    i64::MAX,
    "A partition's files close at so many records. 0 is no limit.",
)
.or("0")
.also(&["file.max.records"]);
pub(crate) const FILES: Setting = number(
    "partitioner.max.open.files",
    -1,
    i32::MAX as i64,
    "They close when a partition has so many, and always at 1,000.",
);
pub(crate) const SPAN: Setting = number(
    "rotate.interval.ms",
    -1,
    DURATION_MS_MAX,
    "They close when the records' times span so long, or when they have been open so long.",
);
pub(crate) const SCHEDULE: Setting = number(
    "rotate.schedule.interval.ms",
    -1,
    DURATION_MS_MAX,
    "They close at each multiple of this time after midnight in `timezone`.",
);
pub(crate) const AGE: Setting = number(
    "file.max.age.ms",
    -1,
    DURATION_MS_MAX,
    "They close when they have been open so long. Without `rotate.*` the default is 10 minutes for Confluent's class and 1 minute for Aiven's. -1 is no limit.",
);
pub(crate) const NULLS: Setting = Setting::text(
    "behavior.on.null.values",
    "The fate of a tombstone. The default is `fail` for Confluent's class and `write` for Aiven's.",
)
.one_of(&["fail", "ignore", "write"]);
pub(crate) const REPORTS_NULLS: Setting = Setting::flag(
    "report.null.values.to.dlq",
    "If errors are tolerated, an ignored tombstone becomes a dead letter.",
);
pub(crate) const ZONE: Setting =
    Setting::text("timezone", "The zone of the times in names, as `Europe/Oslo` or `+02:00`.")
        .or("UTC")
        .also(&["file.name.timestamp.timezone", "timestamp.timezone"]);
pub(crate) const TIME_SOURCE: Setting =
    Setting::text("timestamp.extractor", "A record's time. Aiven's `event` means `Record`.")
        .or("Wallclock")
        .also(&["file.name.timestamp.source", "timestamp.source"]);
pub(crate) const TIME_FIELD: Setting =
    Setting::text("timestamp.field", "The field for `RecordField`.")
        .or("timestamp")
        .of(Syntax::Name);
pub(crate) const COMPRESSION: Setting = Setting::text(
    "s3.compression.type",
    "The default is `none` for Confluent's JSON and bytes, and `gzip` for all of Aiven's formats.",
)
.one_of(&["none", "gzip", "snappy", "zstd"])
.also(&["file.compression.type", "output_compression"]);
pub(crate) const AVRO_CODEC: Setting = Setting::text("avro.codec", "The compression within Avro.")
    .or("null")
    .one_of(&["null", "deflate", "snappy", "zstandard"]);
pub(crate) const DECIMALS: Setting =
    Setting::text("json.decimal.format", "The form of a decimal in JSON.")
        .or("BASE64")
        .one_of(&["BASE64", "NUMERIC"]);

pub(crate) const FORMAT: Setting = Setting::text(
    "format.class",
    "Confluent: the class `JsonFormat`, `AvroFormat`, `ParquetFormat` or `ByteArrayFormat`.",
);
pub(crate) const PARQUET_CODEC: Setting =
    Setting::text("parquet.codec", "Confluent: the compression within Parquet.")
        .or("snappy")
        .one_of(&["none", "uncompressed", "snappy", "gzip", "zstd"]);
pub(crate) const EXTENSION: Setting =
    Setting::text("format.bytearray.extension", "Confluent: the end of a name for bytes.")
        .or(".bin");
pub(crate) const SEPARATOR: Setting = Setting::text(
    "format.bytearray.separator",
    "Confluent: the text after each record's bytes. The default is a line feed.",
);
pub(crate) const KEYS: Setting =
    Setting::flag("store.kafka.keys", "Confluent: keys get files too.");
pub(crate) const HEADERS: Setting =
    Setting::flag("store.kafka.headers", "Confluent: headers get files too.");
pub(crate) const KEYS_FORMAT: Setting =
    Setting::text("keys.format.class", "Confluent: the format of keys.").or("AvroFormat");
pub(crate) const HEADERS_FORMAT: Setting =
    Setting::text("headers.format.class", "Confluent: the format of headers.").or("AvroFormat");
pub(crate) const TOMBSTONES: Setting =
    Setting::text("tombstone.encoded.partition", "Confluent: the directory for tombstones' keys.")
        .or("tombstone");
pub(crate) const TOPICS_DIR: Setting =
    Setting::text("topics.dir", "Confluent: the directory of all files. It may be empty.")
        .or("topics");
pub(crate) const FOLDER_DELIMITER: Setting =
    Setting::text("directory.delim", "Confluent: the text between directories.").or("/");
pub(crate) const FILE_DELIMITER: Setting =
    Setting::text("file.delim", "Confluent: the text between topic, partition and offset.").or("+");
pub(crate) const OFFSET_WIDTH: Setting =
    number("filename.offset.zero.pad.width", 0, 100, "Confluent: the digits of that offset.")
        .or("10");
pub(crate) const PARTITIONER: Setting = Setting::text(
    "partitioner.class",
    "Confluent: the class `DefaultPartitioner`, `FieldPartitioner`, `TimeBasedPartitioner`, `DailyPartitioner` or `HourlyPartitioner`.",
)
.or("DefaultPartitioner");
pub(crate) const AFFIX: Setting = Setting::text(
    "s3.schema.partition.affix.type",
    "Confluent: the directory `schema_name=NAME` stands before or after the partitioner's.",
)
.or("NONE")
.one_of(&["NONE", "PREFIX", "SUFFIX"]);
pub(crate) const COMPATIBILITY: Setting = Setting::text(
    "schema.compatibility",
    "Confluent: with any value, each schema has its own open file, and no record is projected.",
)
.one_of(&["NONE", "BACKWARD", "FORWARD", "FULL"]);
pub(crate) const FIELDS: Setting =
    Setting::list("partition.field.name", "Confluent: the fields that name the directories.")
        .of(Syntax::Name);
pub(crate) const DURATION: Setting = number(
    "partition.duration.ms",
    -1,
    DURATION_MS_MAX,
    "Confluent: the time that a directory spans.",
);
pub(crate) const PATH_FORMAT: Setting = Setting::text(
    "path.format",
    "Confluent: that directory, as `'year'=YYYY/'month'=MM/'day'=dd`.",
);
pub(crate) const LOCALE: Setting =
    Setting::text("locale", "Confluent: names of months and days need an English locale.").or("en");

pub(crate) const OUTPUT: Setting = Setting::text("format.output.type", "Aiven: the format.")
    .or("csv")
    .one_of(&["csv", "json", "jsonl", "avro", "parquet"]);
pub(crate) const OUTPUT_FIELDS: Setting = Setting::list(
    "format.output.fields",
    "Aiven: some of `key`, `value`, `offset`, `timestamp` and `headers`.",
)
.or("value")
.also(&["output_fields"]);
pub(crate) const ENVELOPE: Setting = Setting::flag(
    "format.output.envelope",
    "Aiven: without the envelope, the only field stands alone.",
)
.or("true");
pub(crate) const ENCODING: Setting =
    Setting::text("format.output.fields.value.encoding", "Aiven: the form of a value in CSV.")
        .or("base64")
        .one_of(&["base64", "none"]);
pub(crate) const TEMPLATE: Setting = Setting::text(
    "file.name.template",
    "Aiven: a file's name, with `{{topic}}`, `{{partition}}` and `{{start_offset}}`. With `{{key}}` and no offset, a file has the last record of its key.",
);
pub(crate) const PREFIX: Setting =
    Setting::text("aws.s3.prefix", "Aiven: the older start of a name. It wins over the template.")
        .also(&["aws_s3_prefix"]);

pub(crate) const SETTINGS: &[Setting] = &[
    BUCKET,
    REGION,
    ENDPOINT,
    PATH_STYLE,
    AUTHORITY,
    KEY_ID,
    SECRET_KEY,
    TOKEN,
    PROVIDER,
    ROLE,
    ROLE_SESSION,
    ROLE_EXTERNAL_ID,
    ROLE_SECONDS,
    STS_REGION,
    STS_ENDPOINT,
    OTHER_STS,
    DIGEST,
    TAGGING,
    EXTRA_TAGS,
    TAGGING_ERRORS,
    ENCRYPTION,
    KMS_KEY,
    OWN_KEY,
    ACL,
    RETRIES,
    PAUSE,
    PART_BYTES,
    MEMORY,
    SPILL,
    KEEPS_FILES,
    COMMIT_DIR,
    CONDITIONAL,
    RECORDS,
    FILES,
    SPAN,
    SCHEDULE,
    AGE,
    NULLS,
    REPORTS_NULLS,
    ZONE,
    TIME_SOURCE,
    TIME_FIELD,
    COMPRESSION,
    AVRO_CODEC,
    DECIMALS,
    FORMAT,
    PARQUET_CODEC,
    EXTENSION,
    SEPARATOR,
    KEYS,
    HEADERS,
    KEYS_FORMAT,
    HEADERS_FORMAT,
    TOMBSTONES,
    TOPICS_DIR,
    FOLDER_DELIMITER,
    FILE_DELIMITER,
    OFFSET_WIDTH,
    PARTITIONER,
    AFFIX,
    COMPATIBILITY,
    FIELDS,
    DURATION,
    PATH_FORMAT,
    LOCALE,
    OUTPUT,
    OUTPUT_FIELDS,
    ENVELOPE,
    ENCODING,
    TEMPLATE,
    PREFIX,
    refused_secret("s3.proxy.url", NO_PROXY),
    refused_secret("s3.proxy.password", NO_PROXY),
    Setting::refused("connect.parquet.encryption.*", "use s3.ssea.name"),
    Setting::ignored("allow.optional.map.keys"),
    Setting::ignored("aws.s3.backoff.max.delay.ms"),
    Setting::ignored("connect.meta.data"),
    Setting::ignored("enhanced.avro.schema.support"),
    Setting::ignored("kafka.retry.backoff.ms"),
    Setting::ignored("max.files.scan.limit"),
    Setting::ignored("max.write.duration.ms"),
    Setting::ignored("retry.backoff.ms"),
    Setting::ignored("rotate.file.on.partition.change"),
    Setting::ignored("s3.compression.level"),
    Setting::ignored("s3.elastic.buffer.*"),
    Setting::ignored("s3.http.send.expect.continue"),
    Setting::ignored("s3.proxy.user"),
    Setting::ignored("s3.wan.mode"),
    Setting::ignored("schema.generator.class"),
    Setting::ignored("schemas.cache.config"),
    Setting::ignored("shutdown.timeout.ms"),
    Setting::ignored("storage.class"),
];

/// Whether the config names Aiven's class.
pub(crate) fn is_aivens(settings: &Settings) -> bool {
    settings.given().get("connector.class").is_some_and(|it| it.contains("Aiven"))
}

/// The name of a Java class without its package.
pub(crate) fn class(settings: &Settings, setting: Setting) -> &str {
    settings.text(setting).rsplit('.').next().unwrap_or_default()
}

/// Settings from pairs such as `a=b c=d`.
#[cfg(test)]
pub(crate) fn example(pairs: &str) -> Settings {
    let pairs = ["s3.bucket.name=lake"].into_iter().chain(pairs.split_whitespace());
    let pairs = pairs.map(|it| it.split_once('=').unwrap());
    let given = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    Settings::parse(SETTINGS, &given).unwrap()
}
