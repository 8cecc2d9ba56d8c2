//! The INI dialect of AWS's credentials file, which is that of Python's `configparser`.
//!
//! Names are case-insensitive and end at the first `=` or `:`. Only whole lines are comments, and quotes
//! are part of a value. Text after a section's `]` is ignored. A line that is indented deeper than the
//! setting before it continues that setting's value. Lines end in LF, CR LF or CR.
//!
//! Unlike Python, this parser accepts repeated sections or settings.

pub(super) struct Section<'t> {
    pub(super) name: &'t str,
    /// Lowercase names and their values, in the order of the file.
    pub(super) settings: Vec<(String, String)>,
}

impl Section<'_> {
    /// Returns the last value of a setting.
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.settings.iter().rfind(|(its, _)| its == name).map(|(_, value)| trim(value))
    }
}

/// Returns whether Python counts a character as white space. Python includes four ASCII separators
/// that Rust does not.
fn is_space(character: char) -> bool {
    character.is_whitespace() || ('\x1c'..='\x1f').contains(&character)
}

fn trim(text: &str) -> &str {
    text.trim_matches(is_space)
}

fn section_name(line: &str) -> Option<&str> {
    let (name, rest) = line.strip_prefix('[')?.rsplit_once(']')?;
    (!name.is_empty() || rest.is_empty()).then_some(name)
}

/// Splits the text into sections. An error names the line but not its content, which may be a secret.
pub(super) fn parse(text: &str) -> Result<Vec<Section<'_>>, String> {
    let lines = text.lines().flat_map(|line| line.split('\r'));
    let mut sections: Vec<Section<'_>> = Vec::new();
    // The indentation of the last line that was not a continuation.
    let mut level = 0;
    for (number, raw) in (1..).zip(lines) {
        let (line, depth) = (trim(raw), raw.chars().take_while(|&it| is_space(it)).count());
        if line.starts_with(['#', ';']) {
            continue;
        }
        let continues = line.is_empty() || depth > level;
        let last = sections.last_mut().and_then(|section| section.settings.last_mut());
        if let Some((_, value)) = last.filter(|_| continues) {
            value.extend(["\n", line]);
            continue;
        }
        if line.is_empty() {
            continue;
        }
        level = depth;
        if let Some(name) = section_name(line) {
            sections.push(Section { name, settings: Vec::new() });
            continue;
        }
        let (name, value) = line
            .split_once(['=', ':'])
            .ok_or_else(|| format!("line {number} is neither a [section] nor name = value"))?;
        let section = sections
            .last_mut()
            .ok_or_else(|| format!("line {number} comes before the first [section]"))?;
        section.settings.push((trim(name).to_lowercase(), trim(value).to_owned()));
    }
    Ok(sections)
}
