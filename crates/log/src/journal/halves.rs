//! The journal's two files, and a pair type that guarantees a value for each.

/// Identifies one of the journal's two files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Half {
    #[default]
    First,
    Second,
}

impl Half {
    pub const BOTH: [Self; 2] = [Self::First, Self::Second];

    pub fn other(self) -> Self {
        match self {
            Self::First => Self::Second,
            Self::Second => Self::First,
        }
    }

    /// The journal file's name. The files lie directly in the log directory, because Apache Kafka refuses to open one
    /// that has a non-partition subdirectory.
    pub fn file_name(self) -> &'static str {
        match self {
            Self::First => ".headwater-journal-0",
            Self::Second => ".headwater-journal-1",
        }
    }
}

/// One value for each of the two files.
#[derive(Debug, Default)]
pub(super) struct Halves<T> {
    first: T,
    second: T,
}

impl<T> Halves<T> {
    pub fn get(&self, half: Half) -> &T {
        match half {
            Half::First => &self.first,
            Half::Second => &self.second,
        }
    }

    pub fn get_mut(&mut self, half: Half) -> &mut T {
        match half {
            Half::First => &mut self.first,
            Half::Second => &mut self.second,
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = &T> {
        [&self.first, &self.second].into_iter()
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut T> {
        [&mut self.first, &mut self.second].into_iter()
    }
}
