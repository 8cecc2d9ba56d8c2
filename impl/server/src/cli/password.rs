//! `ringleader password`: prints the monitoring password of an access key.

use super::key::Key;
use ringleader_system::exit::Failure;
use ringleader_system::process::print;

/// Print the password with which Prometheus or a browser reads a cluster that has credentials.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  ringleader password --credentials keys
  curl --user \"admin:$(ringleader password --credentials keys)\" http://127.0.0.1:8000/metrics

The user name is the id of the access key. The password opens metrics, reports and the cluster page.
It reads no item, changes nothing, and does not reveal the key.
Exit codes: 0 done, 2 there is no such key.")]
pub(crate) struct Arguments {
    #[command(flatten)]
    key: Key,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    print(&arguments.key.monitoring_login()?.1);
    Ok(())
}
