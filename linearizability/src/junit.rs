//! Writes JUnit XML reports, for the `lincheck` program and for the fault-injection harness.

use std::fmt;

use crate::page::escape_xml;

/// The names and unescaped values of an element's attributes.
pub type Attributes = Vec<(&'static str, String)>;

/// A whole report. `Display` writes the XML document.
pub struct Suite<'a> {
    /// The name of the test suite.
    pub name: &'a str,
    /// The test cases, from which the numbers of failures and errors are counted.
    pub cases: Vec<Case>,
    /// Whether the suite has the attribute `skipped`, which is always 0.
    pub counts_skipped: bool,
    /// The output that belongs to no test case.
    pub output: Option<Child>,
}

/// One test case.
pub struct Case {
    /// The attributes, such as `name`.
    pub attributes: Attributes,
    /// The failure or error, if there is one, and the output.
    pub children: Vec<Child>,
}

/// An element that holds text.
pub struct Child {
    tag: &'static str,
    attributes: Attributes,
    text: String,
}

impl Child {
    /// Returns a `failure` element.
    #[must_use]
    pub fn failure(attributes: Attributes, text: String) -> Self {
        Self { tag: "failure", attributes, text }
    }

    /// Returns an `error` element.
    #[must_use]
    pub fn error(attributes: Attributes, text: String) -> Self {
        Self { tag: "error", attributes, text }
    }

    /// Returns a `system-out` element.
    #[must_use]
    pub fn output(text: String) -> Self {
        Self { tag: "system-out", attributes: Vec::new(), text }
    }
}

impl fmt::Display for Suite<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count =
            |tag| self.cases.iter().flat_map(|it| &it.children).filter(|it| it.tag == tag).count();
        let (name, tests) = (escape_xml(self.name), self.cases.len());
        let (failures, errors) = (count("failure"), count("error"));
        let skipped = if self.counts_skipped { r#" skipped="0""# } else { "" };
        writeln!(f, r#"<?xml version="1.0" encoding="UTF-8"?>"#)?;
        writeln!(
            f,
            r#"<testsuite name="{name}" tests="{tests}" failures="{failures}"{skipped} errors="{errors}">"#
        )?;
        for case in &self.cases {
            let children: String = case.children.iter().map(Child::to_string).collect();
            writeln!(f, "  {}", element("testcase", &case.attributes, &children))?;
        }
        if let Some(output) = &self.output {
            write!(f, "{output}")?;
        }
        writeln!(f, "</testsuite>")
    }
}

impl fmt::Display for Child {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&element(self.tag, &self.attributes, &escape_xml(&self.text)))
    }
}

fn element(tag: &str, attributes: &Attributes, xml: &str) -> String {
    let attribute = |(name, value): &(&str, String)| format!(r#" {name}="{}""#, escape_xml(value));
    let attributes: String = attributes.iter().map(attribute).collect();
    format!("<{tag}{attributes}>{xml}</{tag}>")
}
