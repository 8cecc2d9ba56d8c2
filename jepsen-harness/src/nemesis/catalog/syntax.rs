//! Reads and writes faults as `--faults` spells them, such as `pause@2+delay:5s`.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use super::{ALL, Fault, Harm, Nemesis, Reach, Victim, every, named};
use crate::nemesis::{data_loss, scaling};

/// The longest duration of a fault, which is that of the longest run.
const DURATION_MAX: Duration = Duration::from_hours(24);

const ROLES: [(&str, Victim); 4] = [
    ("any", Victim::One),
    ("leader", Victim::Leader),
    ("follower", Victim::Follower),
    ("all", Victim::All),
];

impl FromStr for Victim {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let role = ROLES.iter().find(|(name, _)| *name == text).map(|(_, role)| *role);
        role.or_else(|| text.parse().ok().map(Self::Node)).ok_or_else(|| {
            format!("{text:?} is no target; expected a node's number, any, leader, follower or all")
        })
    }
}

impl fmt::Display for Victim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Self::Node(node) = self {
            return write!(f, "{node}");
        }
        f.write_str(ROLES.iter().find(|(_, role)| role == self).map_or("", |(name, _)| name))
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let part = |(nemesis, victim): (&Nemesis, Victim)| {
            let name = nemesis.name;
            if victim == nemesis.victim { name.to_owned() } else { format!("{name}@{victim}") }
        };
        let parts = self.aimed().map(part).collect::<Vec<_>>().join("+");
        f.pad(&match self.duration {
            None => parts,
            Some(duration) => format!("{parts}:{}s", duration.as_secs_f64()),
        })
    }
}

impl FromStr for Fault {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        fault(text, &[])
    }
}

/// Splits a fault into its parts and the duration that follows them, if there is one.
pub(crate) fn split_duration(text: &str) -> Result<(&str, Option<Duration>), String> {
    let Some((parts, time)) = text.split_once(':') else { return Ok((text, None)) };
    let number = |unit| time.trim().strip_suffix(unit)?.parse::<f64>().ok();
    let seconds = number("ms").map(|ms| ms / 1_000.0).or_else(|| number("s"));
    let duration = seconds.and_then(|it| Duration::try_from_secs_f64(it).ok());
    match duration.filter(|it| (Duration::from_millis(1)..=DURATION_MAX).contains(it)) {
        None => Err(format!(
            "the fault {text} must end with a duration of at most a day, such as :12s or :500ms"
        )),
        duration => Ok((parts, duration)),
    }
}

/// Returns whether a nemesis can hit `victim` instead of its usual victim.
fn can_aim(nemesis: &Nemesis, victim: Victim) -> bool {
    let is_one = victim != Victim::All;
    match nemesis.harm {
        _ if scaling::ALL.contains(nemesis) => false,
        Harm::Links(Reach::Every | Reach::AgainstRing, _) | Harm::RestartEach => false,
        Harm::Links(Reach::Between, _) | Harm::Files(_) => is_one,
        _ if data_loss::ALL.contains(nemesis) => is_one,
        Harm::Kill
        | Harm::Restart
        | Harm::Pause
        | Harm::Links(..)
        | Harm::Clients(_)
        | Harm::Unplug
        | Harm::Injected(_)
        | Harm::Commands(_) => true,
    }
}

fn part(text: &str, own: &[&'static Nemesis]) -> Result<(&'static Nemesis, Victim), String> {
    let (name, target) = text.split_once('@').map_or((text, None), |it| (it.0, Some(it.1)));
    let name = name.trim();
    let Some(nemesis) = named(name).or_else(|| own.iter().copied().find(|it| it.name == name))
    else {
        let names: Vec<_> = every().chain(own.iter().copied()).map(|it| it.name).collect();
        return Err(format!("no fault is called {name:?}; there are {}", names.join(", ")));
    };
    let victim = target.map_or(Ok(nemesis.victim), |it| it.trim().parse())?;
    if victim != nemesis.victim && !can_aim(nemesis, victim) {
        return Err(format!("the fault {name} cannot have the target {victim}"));
    }
    Ok((nemesis, victim))
}

fn fault(text: &str, own: &[&'static Nemesis]) -> Result<Fault, String> {
    let (names, duration) = split_duration(text)?;
    let mut parts: Vec<(&'static Nemesis, Victim)> = Vec::new();
    for name in names.split('+') {
        let part = part(name, own)?;
        if parts.contains(&part) {
            return Err(format!("the fault {text} names {} twice", name.trim()));
        }
        parts.push(part);
    }
    let count = |test: &dyn Fn(&Nemesis) -> bool| parts.iter().filter(|it| test(it.0)).count();
    if count(&|it| scaling::ALL.contains(it)) > 0
        && count(&|it| it.stops() || it.harm == Harm::Unplug) > 1
    {
        return Err(format!("the fault {text} changes the cluster while other nodes are down"));
    }
    let stopped: Vec<Victim> = parts.iter().filter(|it| it.0.stops()).map(|it| it.1).collect();
    if stopped.len() > 1 && stopped.contains(&Victim::All) {
        return Err(format!("the fault {text} stops all nodes and then some of them again"));
    }
    let is_repeated = |(at, it): (usize, &Victim)| stopped[..at].contains(it);
    if stopped.iter().enumerate().filter(|it| matches!(it.1, Victim::Node(_))).any(is_repeated) {
        return Err(format!("the fault {text} stops one node twice"));
    }
    // A fault that loses data must be injected alone, because the other nodes must still hold
    // whatever the victim loses.
    let damages = |it: &Nemesis| matches!(it.harm, Harm::Files(_)) || data_loss::ALL.contains(it);
    if parts.len() > 1 && count(&damages) > 0 {
        return Err(format!("the fault {text} damages a disk, which it may only do alone"));
    }
    if duration.is_some() && count(&Nemesis::is_procedure) > 0 {
        return Err(format!("the fault {text} lasts until it is done, so it takes no duration"));
    }
    let (nemeses, victims) = parts.into_iter().unzip();
    Ok(Fault { nemeses, victims, duration })
}

/// Parses a comma-separated list of faults. `none` is the empty list. `all` is every nemesis that
/// stays within the system's assumptions and needs no privileges.
///
/// # Errors
///
/// If a fault does not exist or is an invalid combination. For an unknown name, the message lists
/// the known ones.
pub fn faults(text: &str) -> Result<Vec<Fault>, String> {
    faults_among(text, &[])
}

/// Like [`faults`], but also knows the nemeses `own`, which a system's file defines.
pub(crate) fn faults_among(text: &str, own: &[&'static Nemesis]) -> Result<Vec<Fault>, String> {
    match text {
        "none" => Ok(Vec::new()),
        "all" => {
            let promised = ALL.iter().filter(|it| !it.is_beyond() && it.harm != Harm::Unplug);
            promised.chain(own.iter().copied()).map(|it| fault(it.name, own)).collect()
        }
        list => list.split(',').map(|it| fault(it.trim(), own)).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_and_durations_are_read_back() {
        for text in
            ["kill@2", "pause@follower+delay:12s", "kill@0+kill@1:0.5s", "power-loss@leader"]
        {
            assert_eq!(text.parse::<Fault>().unwrap().to_string(), text);
        }
        let fault: Fault = "isolate @ 1 : 250ms".parse().unwrap();
        assert_eq!(fault.duration, Some(Duration::from_millis(250)));
        assert_eq!(fault.victims, [Victim::Node(1)]);
        assert!(fault.check_nodes(2).is_ok() && fault.check_nodes(1).is_err());
    }

    #[test]
    fn a_target_or_a_duration_that_would_be_ignored_is_refused() {
        for (text, complaint) in [
            ("kill@primary", "is no target"),
            ("delay@1", "cannot have the target 1"),
            ("flip-log@all", "cannot have the target all"),
            ("kill@1+pause@1", "stops one node twice"),
            ("kill:5", "such as :12s"),
            ("kill:0s", "such as :12s"),
            ("kill:1e30s", "such as :12s"),
            ("kill:5s+delay", "must end with a duration"),
            ("rolling-restart:5s", "takes no duration"),
        ] {
            let error = text.parse::<Fault>().unwrap_err();
            assert!(error.contains(complaint), "{text}: {error}");
        }
    }
}
