//! The event that describes a table before its rows.
//!
//! It always has the form in which each column is stored. Only `binlog_row_metadata=FULL` adds all else but defaults.

use crate::cell::Cell;
use crate::charset::{Charset, Charsets};
use crate::column::{Column, Definition, Kind};
use crate::input::{Input, bit, malformed};
use crate::name::{Name, is_same};
use headwater_connector::Error;

/// The start of the name of MariaDB's hidden column behind a long unique key.
const HASH_PREFIX: &str = "DB_ROW_HASH_";

/// The form of a column's values in an event of rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Storage {
    Int(usize),
    Float,
    Double,
    Decimal {
        precision: u8,
        scale: u8,
    },
    Bit(usize),
    Year,
    Date,
    Time(usize),
    DateTime(usize),
    Timestamp(usize),
    /// `CHAR` or `BINARY`, with its most bytes.
    Fixed(usize),
    /// Each of the others has the bytes of its length, or of its number.
    Varying(usize),
    Enum(usize),
    Set(usize),
    Json(usize),
    Geometry(usize),
    Vector(usize),
}

impl Storage {
    fn read(code: u8, meta: &mut Input<'_>) -> Result<Option<Self>, Error> {
        let mut small = |max: u8| match meta.byte()? {
            number if number <= max => Ok(usize::from(number)),
            _ => Err(malformed()),
        };
        Ok(Some(match code {
            1 => Self::Int(1),
            2 => Self::Int(2),
            9 => Self::Int(3),
            3 => Self::Int(4),
            8 => Self::Int(8),
            4 => small(8).map(|_| Self::Float)?,
            5 => small(8).map(|_| Self::Double)?,
            246 => Self::Decimal { precision: meta.byte()?, scale: meta.byte()? },
            16 => Self::Bit(small(7)? + 8 * small(8)?),
            13 => Self::Year,
            10 | 14 => Self::Date,
            17 => Self::Timestamp(small(6)?),
            18 => Self::DateTime(small(6)?),
            19 => Self::Time(small(6)?),
            15 => Self::Varying(if meta.little(2)? > 255 { 2 } else { 1 }),
            252 => Self::Varying(small(4)?),
            245 => Self::Json(small(4)?),
            255 => Self::Geometry(small(4)?),
            242 => Self::Vector(small(4)?),
            254 => match (meta.byte()?, usize::from(meta.byte()?)) {
                (247, bytes) => Self::Enum(bytes),
                (248, bytes) => Self::Set(bytes),
                // Two inverted bits of the type extend the length.
                (code, low) => Self::Fixed(usize::from(!code & 0x30) << 4 | low),
            },
            _ => return Ok(None),
        }))
    }

    /// Whether a column of this kind is stored in this form.
    pub(crate) fn fits(self, kind: &Kind) -> bool {
        match (self, kind) {
            (Self::Decimal { precision, scale }, _) => *kind == Kind::Decimal { precision, scale },
            (Self::Int(own), Kind::Int { bytes: other, .. })
            | (Self::Bit(own), Kind::Bit(other))
            | (Self::Time(own), Kind::Time(other))
            | (Self::DateTime(own), Kind::DateTime(other))
            | (Self::Timestamp(own), Kind::Timestamp(other))
            | (Self::Fixed(own), Kind::Binary { filled: other } | Kind::Inet(other)) => {
                own == *other
            }
            (Self::Float, Kind::Float { .. })
            | (Self::Double, Kind::Double)
            | (Self::Year, Kind::Year)
            | (Self::Date, Kind::Date)
            | (Self::Fixed(16), Kind::Uuid)
            | (Self::Fixed(_) | Self::Varying(_), Kind::Text { .. } | Kind::Unknown)
            | (Self::Varying(_), Kind::Binary { filled: 0 } | Kind::Vector)
            | (Self::Enum(_), Kind::Enum(_))
            | (Self::Set(_), Kind::Set(_))
            | (Self::Json(_), Kind::Json)
            | (Self::Geometry(_), Kind::Point | Kind::Geometry)
            | (Self::Vector(_), Kind::Vector) => true,
            _ => false,
        }
    }
}

/// A column, with the facts that the log has about it.
#[derive(Clone, Copy)]
pub(crate) struct Logged<'a> {
    pub storage: Storage,
    is_optional: bool,
    bytes_max: Option<usize>,
    name: Option<&'a [u8]>,
    is_unsigned: Option<bool>,
    /// 0 if the log does not tell.
    collation: usize,
    /// The count of an `ENUM`'s or a `SET`'s labels, and the bytes at which they start.
    labels: (usize, &'a [u8]),
    is_point: bool,
}

pub(crate) struct TableMap<'a> {
    pub columns: Vec<Logged<'a>>,
    key: Vec<usize>,
}

/// Reads the name, with which the event starts after the table's number.
pub(crate) fn name(input: &mut Input<'_>) -> Result<Name, Error> {
    let mut part = || {
        let text = String::from_utf8_lossy(input.sized(1)?).into_owned();
        input.byte().map(|_| text)
    };
    Ok(Name { database: part()?, table: part()? })
}

impl<'a> TableMap<'a> {
    /// Reads the part after the name. It gives `None` if a column has an unknown form.
    pub(crate) fn read(mut input: Input<'a>, is_mariadb: bool) -> Result<Option<Self>, Error> {
        let (codes, mut meta) = (input.counted()?, Input(input.counted()?));
        let nulls = input.take(codes.len().div_ceil(8))?;
        let mut map = Self { columns: Vec::new(), key: Vec::new() };
        for (index, code) in codes.iter().enumerate() {
            let mut own = meta;
            let Some(storage) = Storage::read(*code, &mut meta)? else { return Ok(None) };
            let bytes_max = match storage {
                Storage::Fixed(bytes) => Some(bytes),
                _ if *code == 15 => Some(own.little(2)? as usize),
                _ => None,
            };
            map.columns.push(Logged {
                storage,
                is_optional: bit(nulls, index),
                bytes_max,
                name: None,
                is_unsigned: None,
                collation: 0,
                labels: (0, &[]),
                is_point: false,
            });
        }
        while !input.is_empty() {
            map.add(input.byte()?, Input(input.counted()?), is_mariadb)?;
        }
        Ok(Some(map))
    }

    /// Each optional field has an entry for each column of some forms.
    fn add(&mut self, tag: u8, mut field: Input<'a>, is_mariadb: bool) -> Result<(), Error> {
        use Storage::{
            Decimal, Double, Enum, Fixed, Float, Geometry, Int, Set, Varying, Vector, Year,
        };
        let applies = |column: &&mut Logged<'a>| match (tag, column.storage) {
            (2 | 3, Geometry(_)) => is_mariadb,
            (1, Int(_) | Float | Double | Decimal { .. } | Year)
            | (2 | 3, Fixed(_) | Varying(_) | Vector(_))
            | (4, _)
            | (5 | 10 | 11, Set(_))
            | (6 | 10 | 11, Enum(_))
            | (7, Geometry(_)) => true,
            _ => false,
        };
        let mut columns: Vec<_> = self.columns.iter_mut().filter(applies).collect();
        let usual = if matches!(tag, 2 | 10) { field.packed()? } else { 0 };
        for (index, column) in columns.iter_mut().enumerate() {
            match tag {
                // In this map the highest bit of a byte comes first.
                1 => column.is_unsigned = Some(bit(field.0, index ^ 7)),
                2 | 10 => column.collation = usual,
                3 | 11 => column.collation = field.packed()?,
                4 => column.name = Some(field.counted()?),
                7 => column.is_point = field.packed()? == 1,
                _ => {
                    column.labels = (field.packed()?, field.0);
                    (0..column.labels.0).try_for_each(|_| field.counted().map(drop))?;
                }
            }
        }
        while matches!(tag, 2 | 8 | 9 | 10) && !field.is_empty() {
            let place = field.packed()?;
            match tag {
                8 => self.key.push(place),
                9 => field.packed().map(|_prefix| self.key.push(place))?,
                _ => columns.get_mut(place).ok_or_else(malformed)?.collation = field.packed()?,
            }
        }
        Ok(())
    }

    pub(crate) fn is_full(&self) -> bool {
        self.columns.iter().all(|it| it.name.is_some())
    }

    /// The table as a log with full metadata has it. A column of `known` with the same name and type adds the rest.
    pub(crate) fn define(&self, known: &Definition, charsets: &Charsets) -> Definition {
        let mut columns: Vec<_> =
            self.columns.iter().map(|it| it.define(known, charsets)).collect();
        while columns.pop_if(|it| it.name.starts_with(HASH_PREFIX)).is_some() {}
        let own_end = known.row_end.map(|it| known.columns.get(it));
        let row_end = own_end.and_then(|own| {
            columns.iter().position(|it| it.name == own.map_or("row_end", |it| &it.name))
        });
        if let (Some(None), Some(place)) = (own_end, row_end) {
            columns.truncate(place.saturating_sub(1));
        }
        let key = self.key.iter().copied().filter(|it| *it < columns.len() && Some(*it) != row_end);
        Definition { key: key.collect(), columns, row_end, hashes_max: known.hashes_max }
    }

    /// Returns the definition if it fits each fact that the log has about the columns.
    pub(crate) fn check(&self, mut known: Definition, charsets: &Charsets) -> Option<Definition> {
        let (shown, hidden) = self.columns.split_at_checked(known.columns.len())?;
        let has_period = known.row_end.is_some_and(|it| it >= shown.len());
        let (period, hashes) = hidden.split_at_checked(if has_period { 2 } else { 0 })?;
        let mut fits = period.iter().all(|it| it.storage == Storage::Timestamp(6))
            && hashes.iter().all(|it| it.storage == Storage::Int(8))
            && hashes.len() <= known.hashes_max;
        for (logged, column) in shown.iter().zip(&mut known.columns) {
            // A variable of the session decides whether a timestamp may be null.
            if matches!(column.kind, Kind::Timestamp(_)) {
                column.is_optional = logged.is_optional;
            }
            fits &= logged.fits(column, charsets);
        }
        fits.then_some(known)
    }
}

impl Logged<'_> {
    fn fits(&self, column: &Column, charsets: &Charsets) -> bool {
        let logged = || charsets.of_collation(self.collation);
        let fits_kind = match &column.kind {
            Kind::Int { is_unsigned, .. } => self.is_unsigned.is_none_or(|it| it == *is_unsigned),
            Kind::Text { charset, .. } => {
                self.bytes_max == column.bytes_max && (self.collation == 0 || logged() == *charset)
            }
            Kind::Binary { .. } => {
                self.bytes_max == column.bytes_max
                    && (self.collation == 0 || logged() == Charset::Binary)
            }
            _ => true,
        };
        fits_kind
            && self.storage.fits(&column.kind)
            && self.is_optional == column.is_optional
            && self.name.is_none_or(|it| is_same(&String::from_utf8_lossy(it), &column.name))
    }

    fn define(&self, known: &Definition, charsets: &Charsets) -> Column {
        let name = String::from_utf8_lossy(self.name.unwrap_or_default()).into_owned();
        let (kind, is_optional, bytes_max) =
            (self.kind(charsets), self.is_optional, self.bytes_max);
        let known = known.columns.iter().find(|it| it.name == name && self.storage.fits(&it.kind));
        let joined = known.and_then(|known| {
            let kind = match (&kind, &known.kind) {
                (Kind::Text { charset, .. }, Kind::Text { length, .. }) => {
                    Kind::Text { charset: charset.clone(), length: *length }
                }
                (Kind::Enum(_), Kind::Enum(_)) | (Kind::Set(_), Kind::Set(_)) => kind.clone(),
                // The log cannot tell these apart.
                (Kind::Float { .. }, _)
                | (Kind::Binary { .. }, Kind::Uuid | Kind::Inet(_) | Kind::Vector) => {
                    known.kind.clone()
                }
                (own, other) => Some(own).filter(|own| *own == other)?.clone(),
            };
            Some(Column { kind, is_optional, bytes_max, ..known.clone() })
        });
        let (default, is_boolean, comment) = (Cell::Null, false, None);
        joined.unwrap_or(Column {
            name,
            kind,
            is_optional,
            default,
            bytes_max,
            is_boolean,
            comment,
        })
    }

    fn kind(&self, charsets: &Charsets) -> Kind {
        let charset = charsets.of_collation(self.collation);
        let labels = || {
            let mut input = Input(self.labels.1);
            (0..self.labels.0)
                .map_while(|_| input.counted().ok())
                .map(|it| charset.text(it))
                .collect()
        };
        match self.storage {
            Storage::Int(bytes) => Kind::Int { bytes, is_unsigned: self.is_unsigned == Some(true) },
            Storage::Float => Kind::Float { has_scale: false },
            Storage::Double => Kind::Double,
            Storage::Decimal { precision, scale } => Kind::Decimal { precision, scale },
            Storage::Bit(bits) => Kind::Bit(bits),
            Storage::Year => Kind::Year,
            Storage::Date => Kind::Date,
            Storage::Time(digits) => Kind::Time(digits),
            Storage::DateTime(digits) => Kind::DateTime(digits),
            Storage::Timestamp(digits) => Kind::Timestamp(digits),
            Storage::Json(_) => Kind::Json,
            Storage::Geometry(_) if self.is_point => Kind::Point,
            Storage::Geometry(_) => Kind::Geometry,
            Storage::Vector(_) => Kind::Vector,
            _ if charset == Charset::Unknown => Kind::Unknown,
            Storage::Enum(_) => Kind::Enum(labels()),
            Storage::Set(_) => Kind::Set(labels()),
            Storage::Fixed(filled) if charset == Charset::Binary => Kind::Binary { filled },
            _ if charset == Charset::Binary => Kind::Binary { filled: 0 },
            Storage::Fixed(_) | Storage::Varying(_) => Kind::Text { charset, length: None },
        }
    }
}
