//! The numbers that signals have in the CRI. They differ from the kernel's numbers.

/// Numbered from 1. The real-time signals follow.
const NAMES: &str = "ABRT ALRM BUS CHLD CLD CONT FPE HUP ILL INT IO IOT KILL PIPE POLL PROF PWR QUIT SEGV STKFLT STOP SYS TERM TRAP \
                     TSTP TTIN TTOU URG USR1 USR2 VTALRM WINCH XCPU XFSZ";
const REAL_TIME: [(&str, i32); 2] = [("RTMIN", 35), ("RTMAX", 65)];

/// The number of a signal that a pod names, as in `SIGUSR1` or `SIGRTMIN+3`.
pub fn number(name: &str) -> Option<i32> {
    let name = name.strip_prefix("SIG")?;
    NAMES.split(' ').zip(1..).chain(REAL_TIME).find_map(|(known, number)| match name.strip_prefix(known)? {
        "" => Some(number),
        offset => number.checked_add(offset.parse().ok()?),
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn signals_have_the_numbers_of_the_interface() {
        let names = ["SIGABRT", "SIGIOT", "SIGUSR1", "SIGXFSZ", "SIGRTMIN+3", "SIGRTMAX-1", "SIGWHAT"];
        assert_eq!(names.map(super::number), [Some(1), Some(12), Some(29), Some(34), Some(38), Some(64), None]);
    }
}
