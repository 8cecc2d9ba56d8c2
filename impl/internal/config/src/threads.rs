//! Chooses the number of front-end threads of a process.

use super::Config;
use ringleader_system::cores;

const THREADS_MAX: usize = 64;

/// The cap on a node's default number of threads. More threads would only wait for the node's
/// protocol thread.
const NODE_THREADS_MAX: usize = 8;

fn for_machine(cores: usize, is_router: bool) -> usize {
    if is_router && cores > 1 {
        cores.min(THREADS_MAX)
    } else {
        cores.saturating_sub(1).min(NODE_THREADS_MAX)
    }
}

impl Config {
    pub fn threads(&self) -> usize {
        self.frontend_threads
            .unwrap_or_else(|| for_machine(cores(), self.data_dir.as_os_str().is_empty()))
    }

    pub fn check_threads(&self) -> Result<(), String> {
        let excess = self.frontend_threads.filter(|&it| it > THREADS_MAX);
        excess
            .map_or(Ok(()), |it| Err(format!("frontend_threads: {it} is more than {THREADS_MAX}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_router_takes_every_core_and_a_node_leaves_one() {
        assert_eq!([1, 2, 4, 96].map(|it| for_machine(it, true)), [0, 2, 4, 64]);
        assert_eq!([1, 2, 4, 96].map(|it| for_machine(it, false)), [0, 1, 3, 8]);
    }
}
