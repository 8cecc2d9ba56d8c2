//! Checks the configuration reference in the docs against the actual settings, defaults and flags.

use super::Config;
use super::Flags;
use super::tests::GOOD;
use super::toml_format::Toml;
use clap::Args as _;
use figment::providers::Format as _;
use std::collections::BTreeMap;

fn page() -> String {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/reference/configuration.md");
    std::fs::read_to_string(path).unwrap()
}

#[test]
fn the_reference_lists_every_setting_with_its_default_and_its_flag() {
    let page = page();
    let rows = page.lines().filter_map(|line| line.strip_prefix("| `"));
    let cells = rows.map(|row| row.split('|').map(|it| it.trim().replace('`', "")).collect());
    let listed: BTreeMap<String, [String; 2]> =
        cells.map(|it: Vec<String>| (it[0].clone(), [it[1].clone(), it[2].clone()])).collect();

    // Get the list of settings from the error message: serde lists all fields when it meets an
    // unknown one.
    let unknown = toml::from_str::<Config>("unknown = 1").unwrap_err();
    let settings = unknown.message().split('`').skip(3).step_by(2);
    let required: toml::Table = GOOD.parse().unwrap();
    let defaults = toml::Table::try_from(toml::from_str::<Config>(GOOD).unwrap()).unwrap();
    let command = Flags::augment_args(clap::Command::new("ringleader"));
    let real = settings.map(|name| {
        let default = match defaults.get(name) {
            _ if required.contains_key(name) => "required".to_owned(),
            Some(value) => value.to_string(),
            None => if name == "members" { "all replicas" } else { "none" }.to_owned(),
        };
        let flag = command.get_arguments().find(|it| it.get_id() == name).map(|flag| {
            assert_eq!(flag.get_env().unwrap(), &*format!("RINGLEADER_{}", name.to_uppercase()));
            format!("--{}", flag.get_long().unwrap())
        });
        (name.to_owned(), [default, flag.unwrap_or_default()])
    });
    assert_eq!(listed, real.collect());
}

#[test]
fn the_example_of_the_reference_is_a_valid_configuration() {
    let page = page();
    let example = page.split("```").nth(1).unwrap().strip_prefix("toml").unwrap();
    let settings = figment::Figment::new().merge(Toml::string(example));
    assert_eq!(Config::extract(settings).unwrap().check(), Ok(()));
}
