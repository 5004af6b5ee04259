//! Clocks that jump. Members measure time with the monotonic clock, which does not change.

use anyhow::Result;
use rand::RngExt;

use super::active_fault::ActiveFault;

/// In seconds: from a small correction to a clock that was never set.
const JUMPS_SECONDS: [i64; 4] = [2, 60, 3_600, 40_000];

pub async fn jump(mut fault: ActiveFault<'_>) -> Result<()> {
    for position in fault.victims.members.clone() {
        let jump = JUMPS_SECONDS[fault.random.random_range(0..JUMPS_SECONDS.len())];
        let offset = if fault.random.random_bool(0.5) { jump } else { -jump };
        fault.context.cluster.members[position].set_clock(offset)?;
    }
    fault.wait(1.0).await;
    for member in fault.members() {
        member.set_clock(0)?;
    }
    Ok(())
}
