//! The location of the built-in catalog: a prefix in S3, or a local directory.

use headwater_connector::internal::Folders;
use headwater_types::private::{self, Access};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::Path;

const S3: &str = "s3://";
const FILE: &str = "file://";
const FORMS: &str = "it must be s3://BUCKET/PREFIX or a local directory";

/// This file tells a directory from one with the same path on another machine, or on a new volume.
const ID_FILE: &str = ".headwater-warehouse";
const ID_START: &str = "version=1\ncreated=";

/// A URL without a slash at its end. A directory's path is absolute, and has no symbolic links.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Location(String);

impl Location {
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        if text.starts_with(['~', '$', '"', '\'']) {
            return Err("write the location without quotes, ~ and shell variables");
        }
        let location = Self::resolve(text).ok_or(FORMS)?;
        // Readers disagree on whether a location is percent-encoded, and `${` starts a reference to a provider.
        if location.0.contains(|it: char| it.is_control() || "%?#*{\\".contains(it)) {
            return Err("its full path must have none of the characters % ? # * { \\");
        }
        match location.directory() {
            Some(path) if path.parent().is_none() => Err("it must not be the root directory"),
            Some(path) if path.ancestors().any(Path::is_file) => Err("it is not a directory"),
            _ => Ok(location),
        }
    }

    fn resolve(text: &str) -> Option<Self> {
        let Some((scheme, rest)) = text.split_once(':').filter(|it| !it.0.contains('/')) else {
            return Self::of_directory(Path::new(text));
        };
        match (scheme.to_ascii_lowercase().as_str(), rest.strip_prefix("//")) {
            ("s3", Some(rest)) => {
                let rest = rest.trim_end_matches('/');
                let is_plain = |it: char| it.is_ascii_alphanumeric() || "._-".contains(it);
                let is_valid = rest.split('/').next()?.chars().all(is_plain)
                    && rest.split('/').all(|it| !matches!(it, "" | "." | ".."));
                is_valid.then(|| Self(format!("{S3}{rest}")))
            }
            ("file", path) => Self::of_directory(
                Some(Path::new(path.unwrap_or(rest))).filter(|it| it.is_absolute())?,
            ),
            _ => None,
        }
    }

    fn of_directory(path: &Path) -> Option<Self> {
        let (_, real) = Folders::for_connectors(vec![path.to_owned()]).locate(path).ok()?;
        Some(Self(format!("{FILE}{}", real.to_str()?.trim_end_matches('/'))))
    }

    pub fn url(&self) -> &str {
        &self.0
    }

    pub fn directory(&self) -> Option<&Path> {
        self.0.strip_prefix(FILE).map(Path::new)
    }

    /// Whether one of the two contains the other. `other` is a URL or a path.
    pub fn overlaps(&self, other: &str) -> bool {
        let contains = |outer: &Self, inner: &Self| {
            inner.0.strip_prefix(&outer.0).is_some_and(|it| it.is_empty() || it.starts_with('/'))
        };
        Self::resolve(other).is_some_and(|it| contains(self, &it) || contains(&it, self))
    }

    /// As [`Self::identify`], but it creates nothing.
    pub fn identify_unchanged(&self) -> Result<String, String> {
        let is_new = self.directory().is_some_and(|it| !it.join(ID_FILE).exists());
        if is_new { Ok(self.0.clone()) } else { self.identify() }
    }

    /// A text that is equal only for workers that see the same files. It creates a missing directory, and blocks.
    pub fn identify(&self) -> Result<String, String> {
        let Some(directory) = self.directory() else { return Ok(self.0.clone()) };
        let path = directory.join(ID_FILE);
        let text = match fs::read_to_string(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                create_id(directory).and_then(|()| fs::read_to_string(&path))
            }
            text => text,
        };
        let text = text.map_err(|error| format!("{}: {error}", path.display()))?;
        let created = text.strip_prefix(ID_START).and_then(|it| it.trim_end().parse().ok());
        let created: jiff::Timestamp = created.ok_or_else(|| {
            format!(
                "{} is damaged or from a newer release: restore it, or remove it",
                path.display()
            )
        })?;
        Ok(format!("{} (created {created})", self.0))
    }
}

fn create_id(directory: &Path) -> io::Result<()> {
    let new_count = directory.ancestors().take_while(|it| !it.exists()).count();
    Access::Group.create_dir(directory)?;
    // An empty directory is a new warehouse too. One with tables keeps its mode, because other users may read them.
    if fs::read_dir(directory)?.flatten().all(|entry| entry.file_name() == "lost+found")
        && let Err(error) = private::close(directory)
    {
        tracing::warn!(%error, "other users can read the warehouse");
    }
    let mut file = tempfile::NamedTempFile::new_in(directory)?;
    writeln!(file, "{ID_START}{}", jiff::Timestamp::now())?;
    file.as_file().sync_all()?;
    match file.persist_noclobber(directory.join(ID_FILE)) {
        Err(failure) if failure.error.kind() != ErrorKind::AlreadyExists => Err(failure.error),
        _ => {
            directory.ancestors().take(new_count + 1).try_for_each(|it| File::open(it)?.sync_all())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn only_a_new_warehouse_is_closed_to_other_users() {
        let parent = tempfile::tempdir().unwrap();
        let [missing, empty, used] = ["missing", "empty", "used"].map(|it| parent.path().join(it));
        fs::create_dir(&empty).unwrap();
        fs::create_dir_all(used.join("default")).unwrap();
        for open in [parent.path(), &empty, &used] {
            fs::set_permissions(open, fs::Permissions::from_mode(0o755)).unwrap();
        }
        for directory in [&missing, &empty, &used] {
            Location::of_directory(directory).unwrap().identify().unwrap();
        }
        let are_open = [parent.path(), &missing, &empty, &used].map(private::is_open);
        assert_eq!(are_open, [true, false, false, true]);
    }
}
