//! The kernel's watchdog, which resets the machine unless it is fed in time (`Documentation/watchdog/watchdog-api.rst` in Linux).

use std::{
    fs::File,
    io::{self, Write},
    os::fd::AsRawFd,
    path::{Path, PathBuf},
    sync::{Arc, Weak},
    thread,
    time::Duration,
};

use nix::{errno::Errno, libc};
use parking_lot::Mutex;
use tokio::time::Instant;

/// The default of Pacemaker's SBD. A device may round it up.
const TIMEOUT_SECONDS: u64 = 5;
/// See [`Watchdog::longest_delay`].
pub const USUAL_LONGEST_DELAY: Duration = Duration::from_secs(2 * TIMEOUT_SECONDS);
const FEED_INTERVAL: Duration = Duration::from_millis(250);
/// If this is the last byte that was written, closing the device switches the watchdog off.
const MAGIC_CLOSE: &[u8] = b"V";

// From `linux/watchdog.h`.
const WDIOC_GETSUPPORT: u32 = 0x8028_5700;
const WDIOC_SETTIMEOUT: u32 = 0xc004_5706;
const WDIOF_MAGICCLOSE: u32 = 0x0100;

#[derive(Debug, thiserror::Error)]
pub enum WatchdogError {
    #[error("the watchdog {} does not exist; load its kernel module, for example with `modprobe softdog`", .0.display())]
    Missing(PathBuf),
    #[error("another program uses the watchdog {}, such as systemd with RuntimeWatchdogSec; choose another device", .0.display())]
    Busy(PathBuf),
    #[error("the watchdog {} stops when its program crashes; choose another device, such as that of `modprobe softdog`", .0.display())]
    StopsOnClose(PathBuf),
    #[error("cannot use {} as a watchdog with a timeout of {TIMEOUT_SECONDS} seconds", .0.display())]
    Unusable(PathBuf, #[source] io::Error),
}

/// Has a thread of its own, so that a busy agent does not reset its machine. Dropping it leaves the watchdog on, unless it stands
/// by.
pub struct Watchdog {
    device: Arc<Mutex<Device>>,
    timeout: Duration,
}

struct Device {
    file: File,
    feed_until: Instant,
    /// Whether the machine must be reset if the agent crashes.
    is_needed: bool,
}

pub fn check_exists(path: &Path) -> Result<(), WatchdogError> {
    if path.exists() { Ok(()) } else { Err(WatchdogError::Missing(path.to_owned())) }
}

impl Watchdog {
    /// Switches the watchdog on, and feeds it until `feed_until`.
    pub fn open(path: &Path, feed_until: Instant) -> Result<Self, WatchdogError> {
        let unusable = |error: io::Error| match error.kind() {
            io::ErrorKind::ResourceBusy => WatchdogError::Busy(path.to_owned()),
            _ => WatchdogError::Unusable(path.to_owned(), error),
        };
        let file = File::options().write(true).open(path).map_err(unusable)?;
        // `struct watchdog_info`, which begins with the options.
        let mut info = [0; 10];
        ioctl(&file, WDIOC_GETSUPPORT, &mut info).map_err(unusable)?;
        if info[0] & WDIOF_MAGICCLOSE == 0 {
            return Err(WatchdogError::StopsOnClose(path.to_owned()));
        }
        // Only now is it certain that the file is a watchdog. A failure from here on must not reset the machine.
        let mut device = Device { file, feed_until, is_needed: false };
        device.feed();
        let mut seconds = [0; 10];
        seconds[0] = TIMEOUT_SECONDS as u32;
        ioctl(&device.file, WDIOC_SETTIMEOUT, &mut seconds).map_err(unusable)?;
        let device = Arc::new(Mutex::new(device));
        let shared = Arc::downgrade(&device);
        thread::Builder::new().name("watchdog".to_owned()).spawn(move || keep_feeding(&shared)).map_err(unusable)?;
        let watchdog = Self { device, timeout: Duration::from_secs(seconds[0].into()) };
        watchdog.reset_after(feed_until);
        Ok(watchdog)
    }

    /// The longest time from the end of feeding to the reset. The kernel feeds the watchdog once more when the device is closed,
    /// as it is when a hung agent is killed.
    pub fn longest_delay(&self) -> Duration {
        2 * self.timeout
    }

    /// The machine is reset after this time, or when the agent crashes.
    pub fn reset_after(&self, time: Instant) {
        self.update(time, true);
    }

    /// No pod depends on the watchdog, so a crash of the agent switches it off.
    pub fn stand_by(&self, feed_until: Instant) {
        self.update(feed_until, false);
    }

    pub fn switch_off(self) {
        self.stand_by(Instant::now() + self.timeout);
    }

    fn update(&self, feed_until: Instant, is_needed: bool) {
        let mut device = self.device.lock();
        let was_needed = std::mem::replace(&mut device.is_needed, is_needed);
        device.feed_until = feed_until;
        // A pod may start as soon as this returns, so the kernel must know at once.
        if is_needed != was_needed {
            device.feed();
        }
    }
}

impl Device {
    fn feed(&mut self) {
        if let Err(error) = self.file.write_all(if self.is_needed { b"." } else { MAGIC_CLOSE }) {
            tracing::error!(%error, "failed to feed the watchdog");
        }
    }
}

fn keep_feeding(device: &Weak<Mutex<Device>>) {
    loop {
        thread::sleep(FEED_INTERVAL);
        let Some(device) = device.upgrade() else { return };
        let mut device = device.lock();
        if Instant::now() < device.feed_until {
            device.feed();
        }
    }
}

/// `argument` is as large as the largest argument of the watchdog's requests.
#[allow(unsafe_code)]
fn ioctl(file: &File, request: u32, argument: &mut [u32; 10]) -> io::Result<()> {
    // SAFETY: the descriptor is open, and both requests access at most the 40 bytes that their numbers encode.
    let result = unsafe { libc::ioctl(file.as_raw_fd(), request as libc::Ioctl, argument.as_mut_ptr()) };
    Errno::result(result)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_is_no_watchdog_is_refused_and_stays_as_it_is() {
        let file = tempfile::NamedTempFile::new().unwrap();
        assert!(matches!(Watchdog::open(file.path(), Instant::now()), Err(WatchdogError::Unusable(..))));
        assert_eq!(std::fs::read(file.path()).unwrap(), b"");
        assert!(matches!(check_exists(&file.path().join("absent")), Err(WatchdogError::Missing(_))));
    }
}
