//! The names of kernel parameters (sysctls) and their namespaces.

/// The kind of kernel namespace that a parameter belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Namespace {
    Ipc,
    Net,
}

impl Namespace {
    /// Returns `None` for a parameter of the whole machine.
    pub fn of(name: &str) -> Option<Namespace> {
        const IPC: [&str; 10] = [
            "kernel.msg",
            "kernel.msgmax",
            "kernel.msgmnb",
            "kernel.msgmni",
            "kernel.sem",
            "kernel.shm",
            "kernel.shm_rmid_forced",
            "kernel.shmall",
            "kernel.shmmax",
            "kernel.shmmni",
        ];
        if name.starts_with("net.") {
            return Some(Namespace::Net);
        }
        (IPC.contains(&name) || name.starts_with("fs.mqueue.")).then_some(Namespace::Ipc)
    }
}

/// Returns the name with dots between its parts. Both notations are allowed (sysctl.d(5)): `net/ipv4/conf/eth0.1/forwarding`
/// becomes `net.ipv4.conf.eth0/1.forwarding`.
pub fn normalize(name: &str) -> String {
    if name.find(['.', '/']).is_some_and(|first| name[first..].starts_with('/')) {
        swap_separators(name)
    } else {
        name.to_owned()
    }
}

/// The file below `/proc/sys` of a normalized name.
pub fn file(name: &str) -> String {
    swap_separators(name)
}

fn swap_separators(name: &str) -> String {
    name.chars().map(swap_separator).collect()
}

fn swap_separator(letter: char) -> char {
    match letter {
        '.' => '/',
        '/' => '.',
        letter => letter,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_notations_are_normalized() {
        for (written, name, path) in [
            ("net.ipv4.conf.eth0/1.forwarding", "net.ipv4.conf.eth0/1.forwarding", "net/ipv4/conf/eth0.1/forwarding"),
            ("net/ipv4/conf/eth0.1/forwarding", "net.ipv4.conf.eth0/1.forwarding", "net/ipv4/conf/eth0.1/forwarding"),
        ] {
            assert_eq!((normalize(written).as_str(), file(&normalize(written)).as_str()), (name, path));
        }
    }
}
