//! Puts a data directory on an ext4 file system in a loop device, so that a power cut can be
//! simulated. Requires root.
//!
//! A node can simulate power loss only for the files that it opens itself, and the LSM tree's
//! library opens its own. This module instead shuts ext4 down without a journal flush, as xfstests
//! does, so everything that has not reached the device is lost. It neither tears nor reorders
//! sectors.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::nemesis::Effect;

/// The environment variable that makes `power-loss` use loop devices when it is set to 1.
const VARIABLE: &str = "JEPSEN_LOOP_DEVICES";

/// A Python script that sends `EXT4_IOC_SHUTDOWN` with `EXT4_GOING_FLAGS_NOLOGFLUSH`. No commonly
/// installed program sends this ioctl.
const SHUT_DOWN: &str = "import fcntl, os, struct, sys\n\
                         fcntl.ioctl(os.open(sys.argv[1], os.O_RDONLY), 0x8004587D, struct.pack('I', 2))";

/// The size of the device's image file, which is sparse.
const IMAGE_BYTES: u64 = 16 << 30;

/// A file that is written just before the cut and never synced.
const UNSYNCED: &str = "unsynced";

/// A device that is mounted over a data directory.
pub(crate) struct Device {
    data: PathBuf,
    image: PathBuf,
    is_mounted: bool,
}

fn run(command: &mut Command) -> Result<()> {
    let output = command.output().with_context(|| format!("cannot run {command:?}"))?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success(),
        "{command:?} failed, and loop devices need root: {}",
        said.trim()
    );
    Ok(())
}

impl Device {
    pub(super) fn is_wanted() -> bool {
        std::env::var_os(VARIABLE).is_some_and(|value| value == "1")
    }

    /// Copies the directory of a stopped node to a new device, and mounts that in its place.
    pub(crate) fn attach(data: &Path) -> Result<Self> {
        let mut device =
            Self { data: data.to_owned(), image: data.with_extension("img"), is_mounted: false };
        fs::File::create(&device.image)?.set_len(IMAGE_BYTES)?;
        run(Command::new("mkfs.ext4")
            .args(["-q", "-J", "size=16", "-d"])
            .args([data, &device.image]))?;
        device.mount()?;
        // Some servers refuse to initialize a directory that is not empty.
        fs::remove_dir(data.join("lost+found"))?;
        Ok(device)
    }

    /// Unmounts the device that a killed harness has left on a data directory, if there is one.
    pub(crate) fn remove_orphan(data: &Path) -> Result<()> {
        let (image, device) =
            (data.with_extension("img"), |it: &Path| Some(it.metadata().ok()?.dev()));
        if device(&image).zip(device(data)).is_some_and(|(outer, inner)| outer != inner) {
            run(Command::new("umount").arg(data))?;
            fs::remove_file(image)?;
        }
        Ok(())
    }

    fn mount(&mut self) -> Result<()> {
        // Disable `auto_da_alloc`, so that ext4 does not compensate for a missing sync before a
        // rename.
        let options = ["-o", "loop,noauto_da_alloc,noinit_itable"];
        run(Command::new("mount").args(options).args([&self.image, &self.data]))?;
        self.is_mounted = true;
        Ok(())
    }

    fn unmount(&mut self) -> Result<()> {
        run(Command::new("umount").arg(&self.data))?;
        self.is_mounted = false;
        Ok(())
    }

    /// Simulates a power cut for a node that was just killed. It has an effect if a file that was
    /// never synced is lost.
    pub(crate) fn cut_power(&mut self) -> Result<Effect> {
        let unsynced = self.data.join(UNSYNCED);
        fs::write(&unsynced, UNSYNCED)?;
        run(Command::new("python3").args(["-c", SHUT_DOWN]).arg(&self.data))?;
        self.unmount()?;
        self.mount()?;
        let is_lost = fs::read_to_string(&unsynced).ok().as_deref() != Some(UNSYNCED);
        if unsynced.exists() {
            fs::remove_file(unsynced)?;
        }
        Ok(if is_lost {
            Effect::Measured("its device lost what was not synced".into())
        } else {
            Effect::None("its device kept a file that was not synced".into())
        })
    }

    /// Removes the device of a stopped node, and copies its files into the node's directory.
    pub(crate) fn detach(mut self) -> Result<()> {
        let survived = self.data.with_extension("survived");
        run(Command::new("cp").arg("-a").args([&self.data, &survived]))?;
        self.unmount()?;
        fs::remove_dir_all(&self.data)?;
        Ok(fs::rename(survived, &self.data)?)
    }
}

impl Drop for Device {
    /// Ignores cleanup errors. If the device is still mounted here, the run has already failed.
    fn drop(&mut self) {
        if self.is_mounted {
            let _ = run(Command::new("umount").arg("--lazy").arg(&self.data));
        }
        let _ = fs::remove_file(&self.image);
    }
}
