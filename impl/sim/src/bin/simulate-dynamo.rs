//! The earlier name of `simulate dynamo`.

fn main() -> anyhow::Result<()> {
    ringleader_sim::command::simulate_dynamo()
}
