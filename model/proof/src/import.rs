//! Reads a protocol together with the files that it imports.
//!
//! A protocol holds the declarations of all those files as if they were one file, and each
//! declaration records the file that it came from. The protocol also keeps each import as a
//! separate protocol, because an import is proved in that form.

use crate::parser;
use crate::syntax::{Protocol, Source};
use anyhow::{Context, Result, anyhow};
use std::path::Path;
use std::sync::Arc;

/// The maximum length of a chain of imports. A longer chain could overflow the stack.
const DEPTH_MAX: usize = 64;

impl Protocol {
    /// Parses the source of a protocol that has no imports.
    ///
    /// # Errors
    ///
    /// If the source is malformed, uses an undeclared name, or mixes sorts. The error names the line and the column.
    pub fn parse(source: &str) -> Result<Self> {
        Self::parse_with(source, &[])
    }

    /// Parses the source of a protocol. `files` has the name and the source of each file that the
    /// protocol may import, directly or indirectly.
    ///
    /// ```
    /// # use ringleader_proof::Protocol;
    /// let switch = "state is_on: bool = false  action switch_on { is_on := true }";
    /// let lamp = "import switch  state was_used: bool = false  extend switch_on { was_used := true }";
    /// let lamp = Protocol::parse_with(lamp, &[("switch", switch)])?;
    /// assert!(lamp.actions().eq(["switch_on"]));
    /// # Ok::<(), anyhow::Error>(())
    /// ```
    ///
    /// # Errors
    ///
    /// In the same cases as [`Protocol::parse`], and if an import is missing or circular.
    pub fn parse_with(source: &str, files: &[(&str, &str)]) -> Result<Self> {
        let find = |name: &str| {
            let file = files.iter().find(|it| it.0 == name).map(|it| it.1.to_owned());
            file.context("`Protocol::parse_with` was given no source of this name")
        };
        Loader::new(&find).load("", source)
    }

    /// Reads a protocol from a file. `import name` stands for the file `name.proof` in the same directory.
    ///
    /// # Errors
    ///
    /// In the same cases as [`Protocol::parse_with`], and if a file cannot be read.
    pub fn read(path: &Path) -> Result<Self> {
        let read = |path: &Path| {
            std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
        };
        let (source, find) =
            (read(path)?, |name: &str| read(&path.with_file_name(format!("{name}.proof"))));
        Loader::new(&find).load("", &source).with_context(|| path.display().to_string())
    }

    /// Returns the names of the files that the protocol imports, directly or indirectly.
    pub fn imports(&self) -> impl Iterator<Item = &str> {
        self.sources.iter().map(|it| &*it.name).filter(|it| **it != *self.file)
    }

    /// Returns each file that the protocol imports, directly or indirectly, as a separate protocol.
    /// A file comes after the files that it imports.
    pub(crate) fn imported(&self) -> Vec<&Self> {
        fn visit<'p>(protocol: &'p Protocol, found: &mut Vec<&'p Protocol>) {
            for import in &protocol.imports {
                if found.iter().all(|it| it.file != import.file) {
                    visit(import, found);
                    found.push(import);
                }
            }
        }
        let mut found = Vec::new();
        visit(self, &mut found);
        found
    }
}

struct Loader<'a> {
    /// Returns the source of the named file.
    find: &'a dyn Fn(&str) -> Result<String>,
    loaded: Vec<Arc<Protocol>>,
    /// The files whose imports are being loaded.
    open: Vec<String>,
}

impl<'a> Loader<'a> {
    fn new(find: &'a dyn Fn(&str) -> Result<String>) -> Self {
        Self { find, loaded: Vec::new(), open: Vec::new() }
    }

    fn load(&mut self, name: &str, text: &str) -> Result<Protocol> {
        let mut protocol = Protocol { file: name.into(), ..Protocol::default() };
        self.open.push(name.to_owned());
        for token in parser::imports(text)? {
            let failure = || token.error(format!("cannot import `{}`", token.text)).to_string();
            let import = self.import(token.text).with_context(failure)?;
            for source in &import.sources {
                if protocol.sources.iter().all(|it| it.name != source.name) {
                    // The file is well formed on its own, so an error here is a clash with an earlier import.
                    protocol = parser::add(protocol, source)
                        .with_context(|| format!("in `{}`", source.name))
                        .with_context(failure)?;
                }
            }
            protocol.imports.push(import);
        }
        self.open.pop();
        parser::add(protocol, &Source { name: name.into(), text: text.into() })
    }

    fn import(&mut self, name: &str) -> Result<Arc<Protocol>> {
        if let Some(loaded) = self.loaded.iter().find(|it| *it.file == *name) {
            return Ok(Arc::clone(loaded));
        }
        if self.open.iter().any(|it| it == name) {
            return Err(anyhow!("the imports form a cycle"));
        }
        if self.open.len() == DEPTH_MAX {
            return Err(anyhow!("the chain of imports is longer than {DEPTH_MAX} files"));
        }
        let protocol = Arc::new(self.load(name, &(self.find)(name)?)?);
        self.loaded.push(Arc::clone(&protocol));
        Ok(protocol)
    }
}
