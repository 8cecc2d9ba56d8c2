//! Measures how soon three processes start many groups, and what the groups cost while idle. It
//! reads `/proc`, so it needs Linux.

use crate::typed::{Map, Put};
use ringleader_node::embed::typed::Member;
use ringleader_node::embed::{BoxError, Config, Host, Pending};
use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// The environment variable that makes this program a host. Its lines are the number of groups, the
/// host's id, its directory and the founders.
pub(crate) const CHILD: &str = "BENCHMARK_HOST";

/// Opens all groups and writes to each. Then prints a line, and waits for the end of its input.
pub(crate) fn be_host(arguments: &str) -> Result<(), BoxError> {
    let [groups, id, directory, founders @ ..] = &arguments.lines().collect::<Vec<_>>()[..] else {
        return Err("too few arguments".into());
    };
    let config = Config::new("hosts", founders.to_vec(), id.parse()?, directory);
    let config = config.kind("map", Map::default).timeout(Duration::from_mins(2));
    if !fs::exists(directory)? {
        config.init()?;
    }
    let host = Host::start(config)?;
    let create = |number: u64| host.create::<Map>(number.to_string(), 0..3);
    let groups: Vec<_> = (0..groups.parse()?).map(create).collect();
    let write = |group: Pending<Member<Map>>| Ok(group.wait()?.apply(&Put::of(crate::command(0))));
    for written in groups.into_iter().map(write).collect::<Result<Vec<_>, BoxError>>()? {
        written.wait()?;
    }
    println!("ready");
    std::io::stdin().lines().for_each(drop);
    Ok(())
}

struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        drop((self.0.kill(), self.0.wait()));
    }
}

impl Process {
    fn read(&self, file: &str) -> Result<String, BoxError> {
        Ok(fs::read_to_string(format!("/proc/{}/{file}", self.0.id()))?)
    }

    fn status(&self, field: &str) -> Result<u64, BoxError> {
        let status = self.read("status")?;
        let value = status.lines().find_map(|it| it.strip_prefix(field)?.split_whitespace().next());
        Ok(value.ok_or("no such field")?.parse()?)
    }

    /// Returns the CPU time in hundredths of a second.
    fn ticks(&self) -> Result<u64, BoxError> {
        self.read("stat")?.split(' ').skip(13).take(2).map(|it| Ok(it.parse::<u64>()?)).sum()
    }

    /// Returns the numbers of listening ports, threads, descriptors and mebibytes in use.
    fn resources(&self) -> Result<[u64; 4], BoxError> {
        let entries = fs::read_dir(format!("/proc/{}/fd", self.0.id()))?;
        let open: Vec<_> = entries.flatten().flat_map(|it| fs::read_link(it.path())).collect();
        let is_own_port = |line: &&str| {
            let fields: Vec<_> = line.split_whitespace().collect();
            fields[3] == "0A" && open.contains(&format!("socket:[{}]", fields[9]).into())
        };
        let ports = self.read("net/tcp")?.lines().filter(is_own_port).count();
        Ok([
            ports as u64,
            self.status("Threads:")?,
            open.len() as u64,
            self.status("VmRSS:")? >> 10,
        ])
    }
}

#[expect(clippy::cast_precision_loss, reason = "the counts are small")]
pub(crate) fn measure_all(idle: Duration, counts: &[u64]) -> Result<(), BoxError> {
    println!(
        "| Groups | Start | Seconds | Ports | Threads | Descriptors | Memory, MiB | Idle CPU, % of a core |"
    );
    println!("|---|---|---|---|---|---|---|---|");
    for groups in if counts.is_empty() { &[1000] } else { counts } {
        let (directory, founders) = (tempfile::tempdir()?, crate::free_addresses()?.join("\n"));
        for start in ["First", "After a crash"] {
            let spawn = |id| {
                let path = directory.path().join(format!("{id}"));
                let mut command = Command::new(std::env::current_exe()?);
                command.env(CHILD, format!("{groups}\n{id}\n{}\n{founders}", path.display()));
                Ok(Process(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?))
            };
            let began = Instant::now();
            let mut hosts = (0..3).map(spawn).collect::<Result<Vec<_>, BoxError>>()?;
            for host in &mut hosts {
                let output = BufReader::new(host.0.stdout.take().expect("it is piped"));
                output.lines().next().ok_or("a host has failed")??;
            }
            let took = began.elapsed().as_secs_f64();
            let used = hosts.iter().map(Process::resources).collect::<Result<Vec<_>, _>>()?;
            let [ports, threads, files, memory] =
                [0, 1, 2, 3].map(|at| used.iter().map(|it| it[at]).max().unwrap_or_default());
            std::thread::sleep(Duration::from_secs(10));
            let ticks = || hosts.iter().map(Process::ticks).collect::<Result<Vec<_>, _>>();
            let before = ticks()?;
            std::thread::sleep(idle);
            let most = ticks()?.iter().zip(before).map(|(after, before)| after - before).max();
            let cpu = most.unwrap_or_default() as f64 / idle.as_secs_f64();
            println!(
                "| {groups} | {start} | {took:.1} | {ports} | {threads} | {files} | {memory} | {cpu:.1} |"
            );
        }
    }
    Ok(())
}
