//! Finds devices on one node for all claims of a pod. It tries requests, alternatives and devices in their order, and goes back
//! when it is stuck. So the result is the first one that Kubernetes' allocator would find.

use std::collections::HashMap;

use k8s_openapi::api::resource::v1::DeviceConstraint;
use trireme_primitives::quantity::Quantity;

use super::{
    budget::{Abort, Budget},
    demand::{MAX_DEVICES_PER_CLAIM, MAX_DEVICES_PER_POD, Task},
    inventory::{Inventory, Offer, Offers},
    pool::{Defect, PoolId},
    request::{Alternative, Count, Request},
};

/// The API's limit for a prioritized list. Its first entry scores this much, and each later one less by one.
const MAX_ALTERNATIVES: i64 = 8;

/// One request, with one of its alternatives.
#[derive(Clone, Copy)]
pub struct Choice<'a> {
    /// The position of the claim among the tasks.
    pub task: usize,
    pub request: &'a Request,
    /// The position among the request's alternatives.
    rank: usize,
}

impl<'a> Choice<'a> {
    pub fn alternative(&self) -> &'a Alternative {
        &self.request.alternatives[self.rank]
    }

    /// Whether a list of requests, as in a constraint or a configuration, includes it. An empty one includes all.
    pub fn is_among(&self, names: Option<&[String]>) -> bool {
        let names = names.unwrap_or_default();
        names.is_empty() || names.iter().any(|name| *name == self.request.name || *name == self.alternative().name)
    }
}

/// A device for a request.
pub struct Pick<'a> {
    pub choice: Choice<'a>,
    pub offer: Offer<'a>,
    /// The position of the offer.
    position: usize,
    /// For a shareable device, what the request takes of each capacity.
    pub consumed: Vec<Quantity>,
    /// Whether it is the first use of the device, which takes the device's counters.
    takes_counters: bool,
}

/// The picks in the order of the claims and their requests.
#[derive(Default)]
pub struct Solution<'a>(pub Vec<Pick<'a>>);

impl Solution<'_> {
    /// Higher if earlier entries of prioritized lists were chosen.
    pub fn preference(&self) -> i64 {
        let by_request = self.0.chunk_by(|left, right| std::ptr::eq(left.choice.request, right.choice.request));
        let choices = by_request.map(|picks| picks[0].choice).filter(|choice| choice.request.is_prioritized);
        choices.map(|choice| MAX_ALTERNATIVES - choice.rank as i64).sum()
    }
}

pub struct Search<'a, 's> {
    tasks: &'s [Task<'a>],
    offers: &'s Offers<'a>,
    inventory: &'a Inventory,
    budget: &'s Budget,
    /// The requests of all tasks, each with the position of its task.
    requests: Vec<(usize, &'a Request)>,
    picks: Vec<Pick<'a>>,
    /// What is left of the counters of each pool that the search has looked at.
    counters: HashMap<&'a PoolId, Vec<i128>>,
}

impl<'a, 's> Search<'a, 's> {
    /// `None` if the node's devices cannot serve the tasks.
    pub fn run(
        tasks: &'s [Task<'a>],
        offers: &'s Offers<'a>,
        inventory: &'a Inventory,
        budget: &'s Budget,
    ) -> Result<Option<Solution<'a>>, Abort> {
        let requests = tasks.iter().enumerate().flat_map(|(at, task)| task.requests.iter().map(move |request| (at, *request)));
        let requests = requests.collect();
        let mut search = Self { tasks, offers, inventory, budget, requests, picks: Vec::new(), counters: HashMap::new() };
        let is_found = search.has_enough_devices() && search.serve_from(0)?;
        Ok(is_found.then_some(Solution(search.picks)))
    }

    /// Rules out a node that is too full, for which the search would try every order of the free devices.
    fn has_enough_devices(&self) -> bool {
        let requests = self.requests.iter().map(|(_, request)| request);
        let exclusive = requests.filter(|request| request.alternatives.iter().all(|it| !it.has_admin_access));
        let needed = exclusive.map(|request| request.min_devices()).fold(0, usize::saturating_add);
        let mut free = self.offers.devices.iter().filter(|offer| !offer.is_taken());
        free.clone().take(needed).count() == needed || free.any(|offer| offer.device().is_shareable)
    }

    /// Serves the request at this position and all later ones. Like the `pick_` functions, it undoes its picks if it fails.
    fn serve_from(&mut self, next: usize) -> Result<bool, Abort> {
        let Some(&(task, request)) = self.requests.get(next) else { return Ok(true) };
        for rank in 0..request.alternatives.len() {
            self.budget.spend(1)?;
            let choice = Choice { task, request, rank };
            let is_served = match choice.alternative().count {
                Count::All => self.pick_all(choice, next)?,
                Count::Exactly(count) => {
                    self.has_room(task, count) && self.has_candidates(choice, count)? && self.pick_some(choice, next, count, 0)?
                }
            };
            if is_served {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn has_room(&self, task: usize, count: usize) -> bool {
        let of_claim = self.picks.iter().rev().take_while(|pick| pick.choice.task == task).count();
        count <= MAX_DEVICES_PER_CLAIM - of_claim && count <= MAX_DEVICES_PER_POD - self.picks.len()
    }

    /// Whether enough devices would fit one by one. Without this, the search would try every subset of too few.
    fn has_candidates(&mut self, choice: Choice<'a>, count: usize) -> Result<bool, Abort> {
        if count <= 1 {
            return Ok(true);
        }
        let mut found = 0;
        for position in 0..self.offers.devices.len() {
            found += usize::from(self.try_device(choice, position)?.is_some());
            if found == count {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Picks `count` more devices among the offers from position `first` on.
    fn pick_some(&mut self, choice: Choice<'a>, next: usize, count: usize, first: usize) -> Result<bool, Abort> {
        if count == 0 {
            return self.serve_from(next + 1);
        }
        for position in first..(self.offers.devices.len() + 1).saturating_sub(count) {
            let Some(pick) = self.try_device(choice, position)? else { continue };
            self.push(pick);
            if self.pick_some(choice, next, count - 1, position + 1)? {
                return Ok(true);
            }
            self.pop_to(self.picks.len() - 1);
        }
        Ok(false)
    }

    /// Every device that the request selects must be available, and there must be one. A defective pool may hide some.
    fn pick_all(&mut self, choice: Choice<'a>, next: usize) -> Result<bool, Abort> {
        if self.offers.defects.iter().any(|defect| matches!(defect, Defect::Incomplete | Defect::Invalid)) {
            return Ok(false);
        }
        let before = self.picks.len();
        for (position, offer) in self.offers.devices.iter().enumerate() {
            self.budget.spend(1)?;
            if self.consumption_if_selected(choice, *offer)?.is_none() {
                continue;
            }
            match self.try_device(choice, position)? {
                Some(pick) if self.has_room(choice.task, 1) => self.push(pick),
                _ => {
                    self.pop_to(before);
                    return Ok(false);
                }
            }
        }
        if self.picks.len() > before && self.serve_from(next + 1)? {
            return Ok(true);
        }
        self.pop_to(before);
        Ok(false)
    }

    /// `None` if the request does not mean this device, even if it were free.
    fn consumption_if_selected(&self, choice: Choice<'a>, offer: Offer<'a>) -> Result<Option<Vec<Quantity>>, Abort> {
        let alternative = choice.alternative();
        let device = offer.device();
        if !alternative.selects(device, self.tasks[choice.task].key, self.budget)? {
            return Ok(None);
        }
        if !device.is_shareable && alternative.capacities.is_empty() {
            return Ok(Some(Vec::new()));
        }
        self.budget.spend(device.capacities.len() * (1 + alternative.capacities.len()))?;
        Ok(alternative.consumption(device))
    }

    /// The pick, if the device can be added to those so far.
    fn try_device(&mut self, choice: Choice<'a>, position: usize) -> Result<Option<Pick<'a>>, Abort> {
        self.budget.spend(1 + self.picks.len() / 8)?;
        let offer = self.offers.devices[position];
        let alternative = choice.alternative();
        let uses_up = !alternative.has_admin_access;
        let is_picked = self.users(position).next().is_some();
        let is_exclusive = !offer.device().is_shareable;
        if uses_up && offer.is_taken() {
            return Ok(None);
        }
        if is_exclusive && (uses_up && is_picked || self.is_picked_for_task(position, choice.task)) {
            return Ok(None);
        }
        let Some(consumed) = self.consumption_if_selected(choice, offer)? else { return Ok(None) };
        self.budget.spend(offer.device().taints.len() + self.inventory.taint_rule_count())?;
        let takes_counters = uses_up && !is_picked && offer.usage.is_none() && !offer.member.consumes.is_empty();
        let pick = Pick { choice, offer, position, consumed, takes_counters };
        let fits = self.inventory.taints(offer).all(|taint| alternative.tolerates(taint))
            && (is_exclusive || !uses_up || self.has_capacity(&pick))
            && self.satisfies_constraints(&pick)?
            && (!takes_counters || self.has_counters(offer)?);
        Ok(fits.then_some(pick))
    }

    fn is_picked_for_task(&self, position: usize, task: usize) -> bool {
        self.picks.iter().any(|pick| pick.position == position && pick.choice.task == task)
    }

    /// The picks that use up the device at this position, or a part of it.
    fn users(&self, position: usize) -> impl Iterator<Item = &Pick<'a>> {
        self.picks.iter().filter(move |pick| pick.position == position && !pick.choice.alternative().has_admin_access)
    }

    fn has_capacity(&self, pick: &Pick<'a>) -> bool {
        pick.offer.device().capacities.iter().enumerate().all(|(at, (name, capacity))| {
            let by_others = pick.offer.usage.map_or(0, |usage| usage.consumed_nanos(name));
            let by_pod = self.users(pick.position).chain([pick]).map(|user| user.consumed[at].nanos());
            by_pod.fold(by_others, i128::saturating_add) <= capacity.total.nanos()
        })
    }

    fn satisfies_constraints(&self, pick: &Pick<'a>) -> Result<bool, Abort> {
        for constraint in self.tasks[pick.choice.task].constraints {
            let of_claim = self.picks.iter().rev().take_while(|other| other.choice.task == pick.choice.task);
            self.budget.spend(1 + of_claim.clone().count())?;
            if !satisfies(constraint, pick, of_claim) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn has_counters(&mut self, offer: Offer<'a>) -> Result<bool, Abort> {
        if !self.counters.contains_key(offer.pool_id) {
            let mut left = offer.contents.counters.clone();
            self.budget.spend(left.len() + offer.pool.usage.len())?;
            for used in offer.pool.usage.keys().filter_map(|name| offer.contents.by_name.get(name)) {
                for (counter, nanos) in &offer.contents.members[*used].consumes {
                    left[*counter] = left[*counter].saturating_sub(*nanos);
                }
            }
            self.counters.insert(offer.pool_id, left);
        }
        self.budget.spend(offer.member.consumes.len())?;
        let left = &self.counters[offer.pool_id];
        Ok(offer.member.consumes.iter().all(|(counter, nanos)| left[*counter] >= *nanos))
    }

    fn push(&mut self, pick: Pick<'a>) {
        self.count_counters(&pick, -1);
        self.picks.push(pick);
    }

    fn pop_to(&mut self, length: usize) {
        for pick in self.picks.split_off(length) {
            self.count_counters(&pick, 1);
        }
    }

    fn count_counters(&mut self, pick: &Pick<'a>, sign: i128) {
        if pick.takes_counters
            && let Some(left) = self.counters.get_mut(pick.offer.pool_id)
        {
            for (counter, nanos) in &pick.offer.member.consumes {
                left[*counter] += sign * nanos;
            }
        }
    }
}

/// `others` are the earlier picks of the same claim. A device without the attribute satisfies no constraint.
fn satisfies<'p>(constraint: &DeviceConstraint, pick: &Pick<'_>, others: impl Iterator<Item = &'p Pick<'p>>) -> bool {
    let requests = constraint.requests.as_deref();
    if !pick.choice.is_among(requests) {
        return true;
    }
    let Some(name) = constraint.match_attribute.as_ref().or(constraint.distinct_attribute.as_ref()) else { return false };
    let Some(own) = pick.offer.device().attribute(name) else { return false };
    let must_match = constraint.match_attribute.is_some();
    let mut others = others.filter(|other| other.choice.is_among(requests));
    others.all(|other| (other.offer.device().attribute(name) == Some(own)) == must_match)
}
