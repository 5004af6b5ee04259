//! Random sequences of the commands that change machines, with interruptions and reboots. `TRIREME_MACHINE_SEED` chooses the sequence.

use std::{env, fs, process::Stdio, thread, time::Duration};

use rand::{
    RngExt, SeedableRng,
    rngs::StdRng,
    seq::{IndexedRandom, SliceRandom},
};

use self::Action::*;
use super::{four_machines, listed, until_healthy};
use crate::real::{
    lab::{Host, Lab, join_line},
    until_succeeds,
    user::{Writes, until_prints},
    write_new_binary,
};

#[derive(Clone, Copy, Debug)]
enum Action {
    Reboot,
    PowerCut,
    NewLease,
    Zone,
    ClusterSetting,
    ApiName,
    DataDirectory,
    Role,
    Upgrade,
    Restore,
    ResetAndJoin,
}

#[derive(Clone, Copy, Debug)]
enum Interruption {
    Signal(&'static str),
    Reboot,
}

/// The first two machines are always masters.
struct Run<'a> {
    lab: &'a Lab,
    hosts: [Host<'a>; 4],
    random: StdRng,
    writes: Writes,
}

impl Run<'_> {
    async fn step(&mut self, number: usize, action: Action) {
        let any = self.random.random_range(0..4);
        let master = self.random.random_range(0..2);
        let other = self.random.random_range(2..4);
        println!("step {number}: {action:?}");
        match action {
            Reboot => self.writes.during(self.lab, || self.hosts[any].reboot()),
            PowerCut => {
                self.writes.during(self.lab, || self.hosts.iter_mut().for_each(Host::power_off));
                self.hosts.iter_mut().for_each(Host::power_on);
            }
            NewLease => {
                let address = format!("192.0.2.{}", 40 + number);
                self.writes.during(self.lab, || self.hosts[any].replace_address(&address));
                self.interrupt(any, Interruption::Reboot);
            }
            Zone => self.run(any, &format!("trireme configure --zone zone-{number}")).await,
            ClusterSetting => self.run(master, &format!("trireme configure --cluster --set max-pods={}", 50 + number)).await,
            ApiName => self.run(master, &format!("trireme configure --api-name api-{number}.example.com")).await,
            DataDirectory => self.run(master, &format!("trireme configure --master-data-dir /var/lib/store-{number}")).await,
            Role => self.change_role(other).await,
            Upgrade => {
                write_new_binary(self.lab, &format!("build-{number}"));
                self.run(master, &format!("trireme upgrade build-{number}")).await;
                fs::remove_file(self.lab.path(&format!("build-{number}"))).unwrap();
            }
            Restore => {
                // A write after the snapshot would be lost.
                self.hosts[master].run(&format!("trireme snapshot save backup-{number}"));
                let command = format!("trireme recover --snapshot backup-{number} --yes");
                self.run_interrupted(master, &command);
                until_succeeds(&self.hosts[master], &command).await;
            }
            ResetAndJoin => {
                let line = join_line(&self.hosts[master].run("trireme token"), "c");
                self.run(other, "trireme reset --yes").await;
                self.run(other, &format!("{line} --role node")).await;
            }
        }
        until_healthy(&self.hosts.each_ref()).await;
    }

    async fn change_role(&mut self, host: usize) {
        let roles: &[&str] = match listed(&self.hosts[0], &self.hosts[host].name)["role"].as_str().unwrap() {
            "both" => &["node", "master", "tie-breaker"],
            "node" => &["both"],
            _ => &["both", "node"],
        };
        let role = roles.choose(&mut self.random).unwrap();
        let line = join_line(&self.hosts[0].run("trireme token"), "a");
        self.run(host, &format!("trireme configure --role {role} --token {}", line.split(' ').nth(4).unwrap())).await;
    }

    /// Interrupts the command, and then repeats it while a client writes.
    async fn run(&mut self, host: usize, command: &str) {
        self.run_interrupted(host, command);
        self.writes.write_some(self.lab);
        until_succeeds(&self.hosts[host], command).await;
        self.writes.write_some(self.lab);
    }

    fn run_interrupted(&mut self, host: usize, command: &str) {
        let mut running = self.hosts[host].command(&format!("exec {command}")).stdout(Stdio::null()).spawn().unwrap();
        let interruptions = [Interruption::Signal("INT"), Interruption::Signal("KILL"), Interruption::Reboot];
        let interruption = *interruptions.choose(&mut self.random).unwrap();
        self.interrupt(host, interruption);
        running.wait().unwrap();
    }

    fn interrupt(&mut self, host: usize, interruption: Interruption) {
        let delay = Duration::from_millis(self.random.random_range(0..4000));
        println!("{interruption:?} on {} after {delay:?}", self.hosts[host].name);
        thread::sleep(delay);
        match interruption {
            Interruption::Signal(signal) => drop(self.hosts[host].run(&format!("pkill -{signal} --full '^trireme ' || true"))),
            Interruption::Reboot => self.hosts[host].reboot(),
        }
    }
}

#[tokio::test]
#[ignore = "needs root"]
async fn the_cluster_ends_healthy_and_has_every_acknowledged_object() {
    let lab = Lab::with_systemd();
    let hosts = four_machines(&lab, "--shared-address 192.0.2.100");
    let seed = env::var("TRIREME_MACHINE_SEED").map_or(2, |seed| seed.parse().unwrap());
    let mut run = Run { lab: &lab, hosts, random: StdRng::seed_from_u64(seed), writes: Writes::default() };
    let mut actions =
        [Reboot, PowerCut, NewLease, Zone, ClusterSetting, ApiName, DataDirectory, Role, Upgrade, Restore, ResetAndJoin]
            .repeat(2);
    actions.extend([Role; 3]);
    actions.shuffle(&mut run.random);
    for (number, action) in actions.into_iter().enumerate() {
        run.step(number, action).await;
    }
    until_prints(&lab, "create namespace at-the-end -o name", "namespace/at-the-end").await;
    run.writes.assert_none_is_lost(&lab);
}
