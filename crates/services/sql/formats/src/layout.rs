//! The keys or the values of one topic: the checks of a statement, and the registration after it.

use crate::infer::{codec_for, columns_of, schema_by_id};
use crate::{Error, Format, FormatSpec, Part, Registry, kafka};
use headwater_formats::Schema;
use headwater_sql_syntax::{Column, SqlType};

/// The keys or the values of one topic.
///
/// Without columns, a reader ignores the bytes and a writer writes null.
#[derive(Clone, Copy, Debug)]
pub struct Layout<'a> {
    /// The topic. It gives the subject its name.
    pub topic: &'a str,
    /// The key or the value.
    pub part: Part,
    /// The format.
    pub spec: &'a FormatSpec,
    /// The columns that this part holds.
    pub columns: &'a [Column],
}

impl<'a> Layout<'a> {
    /// Checks that the format can hold the columns.
    ///
    /// # Errors
    ///
    /// The error names the column or the property that the format refuses.
    pub fn check(&self) -> Result<(), Error> {
        let (format, part, count) = (self.spec.format, self.part, self.columns.len());
        let refusal = match (format, self.spec.wrap) {
            (_, Some(wrap)) if !format.allows_wrap(wrap) => {
                format!("the format {format} does not allow WRAP_SINGLE_VALUE={wrap}")
            }
            (_, Some(_)) if count != 1 => {
                format!("WRAP_SINGLE_VALUE needs exactly one {part} column, and there are {count}")
            }
            (Format::None, _) if count > 0 => {
                format!("the format NONE holds no {part} columns, and there are {count}")
            }
            (Format::Kafka, _) if count > 1 => format!(
                "the format KAFKA holds one {part} column, and there are {count}; \
                 set {}_FORMAT to another format, such as JSON",
                part.prefix()
            ),
            _ => {
                self.columns.iter().try_for_each(|column| self.check_column(column))?;
                // A schema id supplies the schema, and the columns come from it.
                return if self.spec.schema_id.is_some() {
                    Ok(())
                } else {
                    self.schema().map(drop)
                };
            }
        };
        Err(Error::Statement(refusal))
    }

    fn check_column(&self, Column { name, ty, .. }: &Column) -> Result<(), Error> {
        let (format, part) = (self.spec.format, self.part);
        let is_nested = matches!(ty, SqlType::Array(_) | SqlType::Map(..) | SqlType::Struct(_));
        let reason = if part == Part::Key && contains(ty, |it| matches!(it, SqlType::Map(..))) {
            "a key cannot hold a map, because equal maps may have different bytes".to_owned()
        } else if format == Format::Kafka && !kafka::holds(ty)
            || format == Format::Delimited && is_nested
        {
            let prefix = part.prefix();
            format!("the format {format} cannot hold it; set {prefix}_FORMAT to one such as JSON")
        } else if contains(ty, |it| matches!(it, SqlType::Map(key, _) if **key != SqlType::String))
        {
            format!("in the format {format} the keys of a map must be strings")
        } else {
            return Ok(());
        };
        Err(Error::statement(format_args!("the {part} column {name} has the type {ty}: {reason}")))
    }

    /// Checks the layout of a query's result, and changes nothing. Beyond [`check`](Self::check),
    /// the columns must fit the schema id, or the registry must accept their schema.
    ///
    /// # Errors
    ///
    /// The error names the column that does not fit, or it gives the registry's reasons.
    pub fn check_sink(&self, registry: &dyn Registry) -> Result<(), Error> {
        self.check()?;
        if !self.spec.format.has_registry() || self.columns.is_empty() {
            return Ok(());
        }
        let subject = self.subject();
        if let Some(id) = self.spec.schema_id {
            let codec = codec_for(self.spec, id, &schema_by_id(registry, &subject, id)?)?;
            registry.check_writable(&subject, id)?;
            return self.fits(codec.schema()).map_err(|reason| {
                let part = self.part;
                Error::Statement(format!("the {part} columns do not fit the schema {id}: {reason}"))
            });
        }
        let Some(schema) = self.schema()? else { return Ok(()) };
        match &registry.conflicts(&subject, &schema)?[..] {
            [] => Ok(()),
            reasons => Err(Error::statement(format_args!(
                "the subject {subject} does not accept the schema of the columns: {}",
                reasons.join("; ")
            ))),
        }
    }

    /// The columns must be the first fields of `schema`, and a writer must be able to omit the rest.
    pub(crate) fn fits(&self, schema: &Schema) -> Result<(), String> {
        let is_bare = self.bare_type().is_some();
        let given =
            columns_of(schema, self.part, self.spec, is_bare).map_err(|it| it.to_string())?;
        for (index, Column { name, ty, .. }) in self.columns.iter().enumerate() {
            match given.get(index) {
                Some(field) if field.ty == *ty && (is_bare || field.name == *name) => {}
                Some(field) => {
                    return Err(format!("expected {} {}, found {name} {ty}", field.name, field.ty));
                }
                None => return Err(format!("the schema has no field for {name}")),
            }
        }
        let is_required = |it: &Schema| !it.is_optional() && it.default_value().is_none();
        let mut rest = schema.fields().skip(self.columns.len());
        match rest.find(|field| is_required(&field.schema())) {
            Some(field) if !is_bare && !self.spec.format.is_protobuf() => {
                Err(format!("no column supplies the required field {}", field.name()))
            }
            _ => Ok(()),
        }
    }

    /// Registers the schema of the columns. A layout with a schema id registers nothing.
    ///
    /// # Errors
    ///
    /// The registry gave no answer, it refused the schema, or a rule of the subject requires encryption.
    pub fn register(&self, registry: &dyn Registry) -> Result<(), Error> {
        self.registered_id(registry)?
            .map_or(Ok(()), |id| registry.check_writable(&self.subject(), id))
    }

    /// As [`register`](Self::register), but it leaves an existing subject as it is.
    ///
    /// # Errors
    ///
    /// The registry gave no answer, or it refused the schema.
    pub fn register_if_absent(&self, registry: &dyn Registry) -> Result<(), Error> {
        if self.registers() && registry.latest(&self.subject())?.is_none() {
            self.registered_id(registry)?;
        }
        Ok(())
    }

    fn registered_id(&self, registry: &dyn Registry) -> Result<Option<i32>, Error> {
        if !self.registers() {
            return Ok(None);
        }
        self.schema()?.map(|schema| registry.register(&self.subject(), &schema)).transpose()
    }

    fn registers(&self) -> bool {
        self.spec.format.has_registry() && self.spec.schema_id.is_none() && !self.columns.is_empty()
    }

    /// Whether a column holds a `DATE`, a `TIME` or a `TIMESTAMP`.
    pub fn has_times(&self) -> bool {
        let is_time =
            |ty: &SqlType| matches!(ty, SqlType::Date | SqlType::Time | SqlType::Timestamp);
        self.columns.iter().any(|it| contains(&it.ty, is_time))
    }

    pub(crate) fn subject(&self) -> String {
        self.part.subject(self.topic)
    }

    /// The type of the one column, if the record holds its value without a struct around it.
    pub(crate) fn bare_type(&self) -> Option<&'a SqlType> {
        let column = self.columns.first();
        column.filter(|_| self.spec.unwraps(self.part, self.columns.len())).map(|it| &it.ty)
    }
}

/// Whether `ty`, or a type inside it, passes `test`.
pub(crate) fn contains(ty: &SqlType, test: fn(&SqlType) -> bool) -> bool {
    test(ty)
        || match ty {
            SqlType::Array(item) => contains(item, test),
            SqlType::Map(key, value) => contains(key, test) || contains(value, test),
            SqlType::Struct(fields) => fields.iter().any(|(_, ty)| contains(ty, test)),
            _ => false,
        }
}
