//! Finds the zone whose links are much worse than those between the other zones. No I/O.
//!
//! The zone's own view does not count, because to a lossy zone all others look lossy.

use trireme_placement::zones::ZoneStatus;

use super::controller::Zones;

/// Two zones are needed for a link to compare with.
const MIN_OTHER_ZONES: usize = 2;

/// The label of the zone about which all other zones agree.
pub fn zone_with_bad_links(zones: &Zones) -> Option<&str> {
    zones.keys().find(|suspect| has_bad_links(zones, suspect)).map(String::as_str)
}

fn has_bad_links(zones: &Zones, suspect: &str) -> bool {
    let others = zones.values().filter(|zone| zone.label != suspect && !zone.links.is_empty());
    others.clone().count() >= MIN_OTHER_ZONES && others.clone().all(|witness| finds_much_worse(witness, suspect))
}

fn finds_much_worse(witness: &ZoneStatus, suspect: &str) -> bool {
    let Some(link) = witness.links.iter().find(|link| link.zone == suspect) else { return false };
    let mut others = witness.links.iter().filter(|other| other.zone != suspect).peekable();
    others.peek().is_some() && others.all(|other| link.is_much_worse_than(other))
}

#[cfg(test)]
mod tests {
    use trireme_placement::zones::Link;

    use super::*;

    /// Each link is two zones, its loss in percent and its round trip in milliseconds. Both zones measure the same.
    fn bad_zone(links: &[(&str, u32, u32)]) -> Option<String> {
        let mut zones = Zones::new();
        for (ends, loss_percent, round_trip_millis) in links {
            for (from, to) in [(&ends[..1], &ends[1..]), (&ends[1..], &ends[..1])] {
                let zone = zones
                    .entry(from.to_owned())
                    .or_insert_with(|| ZoneStatus { label: from.to_owned(), ..ZoneStatus::default() });
                zone.links.push(Link { zone: to.to_owned(), loss_percent: *loss_percent, round_trip_millis: *round_trip_millis });
            }
        }
        zone_with_bad_links(&zones).map(str::to_owned)
    }

    #[test]
    fn a_zone_is_bad_only_in_comparison_and_if_all_others_agree() {
        type Case = (&'static [(&'static str, u32, u32)], Option<&'static str>);
        let cases: [Case; 9] = [
            (&[("ab", 50, 1), ("bc", 48, 1), ("ac", 0, 1)], Some("b")),
            (&[("ab", 0, 2000), ("bc", 0, 2000), ("ac", 0, 1)], Some("b")),
            (&[("ab", 10, 100), ("bc", 10, 100), ("ac", 0, 1)], None),
            // Only one link is bad.
            (&[("ab", 50, 1), ("bc", 0, 1), ("ac", 0, 1)], None),
            // The whole network is bad.
            (&[("ab", 50, 1), ("bc", 48, 1), ("ac", 30, 1)], None),
            (&[("ab", 0, 250), ("bc", 0, 280), ("ac", 0, 90)], None),
            (&[("ab", 50, 1)], None),
            // The other zones do not reach each other.
            (&[("ab", 50, 1), ("bc", 50, 1)], None),
            // Two zones of four are bad.
            (&[("ab", 0, 1), ("ac", 50, 1), ("ad", 50, 1), ("bc", 50, 1), ("bd", 50, 1), ("cd", 75, 1)], None),
        ];
        for (links, expected) in cases {
            assert_eq!(bad_zone(links).as_deref(), expected, "{links:?}");
        }
    }
}
