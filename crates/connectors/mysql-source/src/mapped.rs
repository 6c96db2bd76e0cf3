//! A table as an event of the log has described it, and the reading of its rows.

use crate::cell::Cell;
use crate::column::{Definition, Kind};
use crate::input::{Input, bit};
use crate::layout::Layout;
use crate::name::Name;
use crate::table_map::{Storage, TableMap};
use crate::task::Task;
use bytes::Bytes;
use headwater_connector::Error;

/// The end of a row that is current: the greatest timestamp before MariaDB 11.5, and since then.
const NO_END: [i64; 2] = [(1_000_000 << 31) - 1, (1_000_000 << 32) - 1];

/// A label of an `ENUM` or a `SET`.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Label {
    pub column: usize,
    pub index: usize,
}

pub(crate) struct Mapped {
    pub name: Name,
    pub definition: Definition,
    /// Hidden columns follow those of the definition.
    pub storages: Vec<Storage>,
    /// A table that only brings signals has none.
    pub layout: Option<Layout>,
    pub is_channel: bool,
    /// The labels with a `?`, which the catalog shows in place of an emoji.
    pub doubts: Vec<Label>,
}

impl Mapped {
    pub(crate) fn new(
        task: &Task<'_>,
        name: Name,
        definition: Definition,
        map: &TableMap<'_>,
    ) -> Result<Self, Error> {
        let is_captured = task.config.captures(&name);
        let layout = is_captured.then(|| Layout::new(task, &name, &definition)).transpose()?;
        let mut doubts = Vec::new();
        for column in layout.iter().flat_map(Layout::places).filter(|_| !map.is_full()) {
            if let Some(Kind::Enum(labels) | Kind::Set(labels)) =
                definition.columns.get(column).map(|it| &it.kind)
            {
                let doubtful = labels.iter().enumerate().filter(|(_, it)| it.contains('?'));
                doubts.extend(doubtful.map(|(index, _)| Label { column, index }));
            }
        }
        Ok(Self {
            is_channel: task.config.signals.is_channel(&name.to_string()),
            storages: map.columns.iter().map(|it| it.storage).collect(),
            name,
            definition,
            layout,
            doubts,
        })
    }

    /// Reads one image of a row. A history row of a system-versioned table gives `None`.
    pub(crate) fn cells(
        &self,
        input: &mut Input<'_>,
        event: &Bytes,
    ) -> Result<Option<Vec<Cell>>, Error> {
        let mut cells = self.read(input, event, |_, _| {})?;
        let end = self.definition.row_end.and_then(|it| cells.get(it));
        let is_history = matches!(end, Some(Cell::Micros(it)) if !NO_END.contains(it));
        cells.truncate(self.definition.columns.len());
        Ok((!is_history).then_some(cells))
    }

    /// `visit` gets the place of each value, and the bytes from there on.
    fn read(
        &self,
        input: &mut Input<'_>,
        event: &Bytes,
        mut visit: impl FnMut(usize, Input<'_>),
    ) -> Result<Vec<Cell>, Error> {
        let nulls = input.take(self.storages.len().div_ceil(8))?;
        let mut cells = Vec::with_capacity(self.storages.len());
        for (place, storage) in self.storages.iter().enumerate() {
            let kind = self.definition.columns.get(place).map_or(&Kind::Unknown, |it| &it.kind);
            cells.push(match bit(nulls, place) {
                true => Cell::Null,
                false => {
                    visit(place, *input);
                    Cell::of_log(*storage, kind, input, event)?
                }
            });
        }
        Ok(cells)
    }

    /// Removes and returns the doubts about labels that these images use.
    pub(crate) fn take_doubts(&mut self, images: &Bytes) -> Result<Vec<Label>, Error> {
        let (mut input, mut used) = (Input(images), Vec::new());
        while !self.doubts.is_empty() && !input.is_empty() {
            self.read(&mut input, images, |place, mut value| {
                let (bytes, is_set) = match self.storages.get(place) {
                    Some(Storage::Enum(bytes)) => (*bytes, false),
                    Some(Storage::Set(bytes)) => (*bytes, true),
                    _ => return,
                };
                let number = value.little(bytes).unwrap_or_default();
                used.extend(self.doubts.iter().filter(|it| it.column == place).filter(|it| {
                    if is_set {
                        bit(&number.to_le_bytes(), it.index)
                    } else {
                        number == it.index as u64 + 1
                    }
                }));
            })?;
            self.doubts.retain(|it| !used.contains(it));
        }
        Ok(used)
    }
}
