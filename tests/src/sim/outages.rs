//! Faults that last until every probe has its answer: a healthy majority must serve meanwhile.

use std::sync::Arc;
use std::time::Duration;

use quorate_proto::NodeId;
use rand::Rng as _;
use rand::seq::SliceRandom as _;
use tokio_util::sync::CancellationToken;

use super::budgets::{self, Work};
use super::faults::Faults;
use super::machine::Machine;
use super::probes::{self, Probes};
use super::run::{have_voters, start, until};
use super::scenario::{Outage, Outages};
use super::{runtime, system, watch};

/// The index of the machine with the probes.
const OBSERVER: usize = 1;
/// The indexes of the machines that fail.
const VICTIMS: [usize; 2] = [0, 2];
/// How long the probes work before the outage.
const LEAD_IN_MS: std::ops::Range<u64> = 1_000..3_000;
/// How far a clock jumps, and for how long.
const JUMP_US: i64 = 3_600_000_000;
const JUMP_LASTS: Duration = Duration::from_secs(5);
/// How far a clock stays wrong.
const WRONG_US: i64 = 5_000_000;
/// A pause is extended in such steps, so that it can end.
const PAUSE_STEP: Duration = Duration::from_secs(1);

/// Runs the scenario beside the workloads. The last machine joins only to replace another.
pub(super) async fn run(faults: &mut Faults, of: &Outages, lasts: Duration) -> Result<(), String> {
    let mut machines = faults.machines.clone();
    let spare = machines.pop().ok_or("no machines")?;
    let (outages, leader) = draw(faults, of);
    // A gateway whose clock lags would wait for it after each commit (rule T4).
    faults.machines.iter().for_each(|machine| machine.clock.jump(0));
    let observer = machines[OBSERVER].up().ok_or("a node is gone")?;
    Probes::open(&observer).await?;
    until("every range is on every machine", || have_voters(&machines, machines.len())).await?;
    command(&machines[OBSERVER], "PAUSE MOVES").await?;
    match outages.contains(&Outage::Decommission) {
        true => start(&spare).await?,
        false => spare.lose(),
    }
    gather_leaders(&machines, leader).await?;
    let mut probes = Probes::start(&observer, &mut faults.rng).await?;
    runtime::pause(Duration::from_millis(faults.rng.random_range(LEAD_IN_MS))).await;

    let victim = machines[VICTIMS[0]].up().ok_or("a node is gone")?;
    let holder = match ends_epoch(outages[0]) {
        true => Some(probes::hold_locks(&victim).await?),
        false => None,
    };
    drop(victim);

    faults.trace.figure(format_args!("{outages:?} while m{} leads", machines[leader].number));
    let victims = Vec::from_iter(VICTIMS.iter().map(|at| &machines[*at]).zip(outages.clone()));
    let healed = CancellationToken::new();
    for (victim, outage) in &victims {
        strike(faults, victim, *outage, &healed).await?;
    }
    if holder.is_some() {
        probes.take_held_locks(&observer)?;
    }
    runtime::pause(lasts).await;
    let stalls = probes.finish().await;
    stalls.iter().for_each(|stall| faults.trace.figure(stall));
    stalls.iter().try_for_each(|stall| stall.check(&outages))?;
    for (victim, outage) in &victims {
        check_victim(victim, *outage).await?;
    }

    drop(holder);
    healed.cancel();
    for (victim, outage) in victims {
        victim.keep_down(false);
        victim.clock.jump(0);
        if let Some(life) = victim.life().filter(|_| outage == Outage::HungDisk) {
            life.end(&faults.trace, "for a repair of its disk");
        }
    }
    Ok(())
}

/// Whether the node fails at once, and its sessions lose their locks.
fn ends_epoch(outage: Outage) -> bool {
    use Outage::{Deaf, HungDisk, Kill, Pause, Vanish};
    matches!(outage, Kill | Vanish | Pause | Deaf | HungDisk)
}

/// The outages, and the index of the machine that leads all ranges.
fn draw(faults: &mut Faults, of: &Outages) -> (Vec<Outage>, usize) {
    match of {
        Outages::These(outages) => (outages.clone(), VICTIMS[0]),
        Outages::Drawn(count) => {
            let mut outages = Vec::from_iter(Outage::NAMED.map(|(outage, _)| outage));
            // A decommission may wait for the other node.
            outages.retain(|outage| *count == 1 || *outage != Outage::Decommission);
            outages.shuffle(&mut faults.rng);
            outages.truncate(*count);
            (outages, faults.rng.random_range(0..faults.machines.len() - 1))
        }
    }
}

async fn command(machine: &Machine, sql: &str) -> Result<(), String> {
    probes::session(&machine.up().ok_or("a node is gone")?, &[sql]).await.map(drop)
}

/// Moves all leaderships to the machine with this index.
pub(super) async fn gather_leaders(machines: &[Arc<Machine>], leader: usize) -> Result<(), String> {
    let to = NodeId(machines[leader].number as u64);
    let is_gathered = || {
        for up in machines.iter().filter_map(|m| m.up()).filter(|up| up.node.id() != to) {
            for range in up.node.ranges().led().into_iter().map(|replica| replica.range) {
                let node = up.node.clone();
                runtime::spawn(async move { node.raft().transfer(range, to).await.is_ok() });
            }
        }
        watch::all_led(&machines[leader..=leader]).then_some(())
    };
    until("one machine leads all ranges", is_gathered).await
}

async fn strike(
    faults: &mut Faults,
    victim: &Arc<Machine>,
    outage: Outage,
    healed: &CancellationToken,
) -> Result<(), String> {
    let life = victim.life().ok_or("a node is gone")?;
    let number = victim.number;
    let observer = faults.machines[OBSERVER].clone();
    let net = faults.net.clone();
    let others = Vec::from_iter((1..=faults.machines.len()).filter(|other| *other != number));
    victim.keep_down(outage != Outage::Restart);
    match outage {
        Outage::Kill => life.end(&faults.trace, "and stays down"),
        Outage::Vanish => {
            for other in others {
                net.cut(number, other);
                net.cut(other, number);
            }
            life.end(&faults.trace, "and vanishes");
        }
        Outage::Pause => {
            let pause = async move {
                loop {
                    net.pause(number, system::now() + 2 * PAUSE_STEP);
                    life.pause_until(system::now() + 2 * PAUSE_STEP);
                    runtime::pause(PAUSE_STEP).await;
                }
            };
            runtime::spawn(runtime::unless(healed.clone().cancelled_owned(), pause));
        }
        Outage::HungDisk => life.hang(),
        Outage::BrokenLink => {
            net.cut(number, observer.number);
            net.cut(observer.number, number);
        }
        Outage::OneWayLink if faults.rng.random_bool(0.5) => net.cut(number, observer.number),
        Outage::OneWayLink => net.cut(observer.number, number),
        Outage::Deaf => others.into_iter().for_each(|other| net.cut(other, number)),
        Outage::ClockJump => {
            let clock = victim.clock.clone();
            clock.leap(JUMP_US);
            runtime::spawn(async move {
                runtime::pause(JUMP_LASTS).await;
                clock.jump(0);
            });
        }
        Outage::WrongClock => {
            victim.clock.leap(if faults.rng.random_bool(0.5) { WRONG_US } else { -WRONG_US });
        }
        Outage::Stop | Outage::Restart => life.leave.cancel(),
        Outage::Decommission => {
            command(&observer, "RESUME MOVES").await?;
            command(&observer, &format!("DECOMMISSION NODE {number}")).await?;
            let has_ended = || (victim.has_left() && life.is_over()).then_some(());
            until("the node has left", has_ended).await?;
        }
    }
    Ok(())
}

/// A node knows that its disk hangs. One whose outage has passed by itself serves again.
async fn check_victim(victim: &Machine, outage: Outage) -> Result<(), String> {
    if outage == Outage::HungDisk && victim.up().is_some_and(|up| !up.node.is_disk_hung()) {
        return Err(format!("m{} has not noticed that its disk hangs", victim.number));
    }
    if !matches!(outage, Outage::ClockJump | Outage::Restart) {
        return Ok(());
    }
    // The node may need a new epoch.
    let budget = budgets::of(&[Outage::Kill], Work::Gateways);
    let served = runtime::within(budget, Box::pin(probes::write_at(victim))).await;
    served.ok_or_else(|| format!("m{} takes no write after {outage:?}", victim.number))
}
