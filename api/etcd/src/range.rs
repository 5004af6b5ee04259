//! The options of a range request. The store applies the limit where it can. Filters by revision and sorting, and the limit after
//! them, are applied here once the range is read.

use trireme_storage::model::{self, KeyRange, KeyValue, RangeContent, RangeResult, Revision};

use crate::{
    convert,
    proto::etcdserverpb::{
        RangeRequest, RangeResponse,
        range_request::{SortOrder, SortTarget},
    },
};

/// Inclusive bounds for the create or mod revision of key-values. 0 means no bound.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct RevisionBounds {
    min: i64,
    max: i64,
}

impl RevisionBounds {
    fn are_set(self) -> bool {
        self.min != 0 || self.max != 0
    }

    fn contain(self, revision: Revision) -> bool {
        let revision = convert::signed(revision.0);
        (self.min == 0 || revision >= self.min) && (self.max == 0 || revision <= self.max)
    }
}

/// Which key-values of a range the client wants, in which order, and which parts of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RangeOptions {
    /// 0 means no limit.
    limit: usize,
    order: SortOrder,
    target: SortTarget,
    modified: RevisionBounds,
    created: RevisionBounds,
    content: RangeContent,
}

impl RangeOptions {
    /// The request must have passed [`crate::check::range`].
    pub fn new(request: &RangeRequest) -> Self {
        Self {
            limit: usize::try_from(request.limit).unwrap_or(0),
            order: request.sort_order(),
            target: request.sort_target(),
            modified: RevisionBounds { min: request.min_mod_revision, max: request.max_mod_revision },
            created: RevisionBounds { min: request.min_create_revision, max: request.max_create_revision },
            content: match (request.count_only, request.keys_only) {
                (true, _) => RangeContent::CountOnly,
                (false, true) => RangeContent::KeysOnly,
                (false, false) => RangeContent::Values,
            },
        }
    }

    /// True if the key-values must be sorted or filtered after the read, so that the store cannot apply the limit.
    pub fn needs_postprocessing(&self) -> bool {
        let in_key_order = self.target == SortTarget::Key && self.order != SortOrder::Descend;
        !in_key_order || self.modified.are_set() || self.created.are_set()
    }

    /// The request to the store.
    pub fn store_request(self, range: KeyRange, revision: i64) -> model::RangeRequest {
        let sorts_by_value = self.target == SortTarget::Value && self.content == RangeContent::KeysOnly;
        model::RangeRequest {
            range,
            revision: u64::try_from(revision).ok().filter(|revision| *revision > 0).map(Revision),
            limit: (!self.needs_postprocessing() && self.limit > 0).then_some(self.limit as u64),
            content: if sorts_by_value { RangeContent::Values } else { self.content },
        }
    }

    /// The response to the client, without its header.
    pub fn response(self, result: RangeResult) -> RangeResponse {
        let RangeResult { mut key_values, count, mut more, .. } = result;
        if self.modified.are_set() || self.created.are_set() {
            key_values.retain(|found| self.modified.contain(found.mod_revision) && self.created.contain(found.create_revision));
        }
        if self.needs_postprocessing() {
            self.sort(&mut key_values);
            more = self.limit > 0 && key_values.len() > self.limit;
            if more {
                key_values.truncate(self.limit);
            }
        }
        let values_wanted = self.content == RangeContent::Values;
        let kvs = key_values.into_iter().map(|mut key_value| {
            if !values_wanted {
                key_value.value.clear();
            }
            convert::key_value(key_value)
        });
        RangeResponse { header: None, kvs: kvs.collect(), more, count: convert::signed(count) }
    }

    /// Sorts key-values that are in key order. For a target other than the key, `SortOrder::None` means ascending, as in etcd.
    fn sort(self, key_values: &mut [KeyValue]) {
        match self.target {
            SortTarget::Key => {}
            SortTarget::Version => key_values.sort_by_key(|found| found.version),
            SortTarget::Create => key_values.sort_by_key(|found| found.create_revision),
            SortTarget::Mod => key_values.sort_by_key(|found| found.mod_revision),
            SortTarget::Value => key_values.sort_by(|left, right| left.value.cmp(&right.value)),
        }
        if self.order == SortOrder::Descend {
            key_values.reverse();
        }
    }
}

#[cfg(test)]
mod tests {
    use trireme_storage::model::LeaseId;

    use super::*;

    /// Keys a to d. The columns are key, value, create revision, mod revision and version.
    fn found() -> RangeResult {
        let rows = [("a", "4", 1, 8, 3), ("b", "3", 2, 2, 1), ("c", "1", 5, 7, 2), ("d", "2", 6, 6, 1)];
        let key_values = rows.map(|(key, value, created, modified, version)| KeyValue {
            key: key.into(),
            value: value.into(),
            create_revision: Revision(created),
            mod_revision: Revision(modified),
            version,
            lease: LeaseId(0),
        });
        RangeResult { key_values: key_values.into(), count: 4, more: false, revision: Revision(8) }
    }

    fn keys(request: &RangeRequest) -> (String, bool) {
        let response = RangeOptions::new(request).response(found());
        assert_eq!(response.count, 4);
        let keys: Vec<&str> = response.kvs.iter().map(|found| std::str::from_utf8(&found.key).unwrap()).collect();
        (keys.concat(), response.more)
    }

    #[test]
    fn ranges_are_filtered_sorted_and_limited() {
        let sort = |target: SortTarget, order: SortOrder, limit| RangeRequest {
            sort_target: target.into(),
            sort_order: order.into(),
            limit,
            ..RangeRequest::default()
        };
        let cases = [
            (RangeRequest::default(), "abcd", false),
            (sort(SortTarget::Key, SortOrder::Descend, 0), "dcba", false),
            (sort(SortTarget::Key, SortOrder::Descend, 2), "dc", true),
            (sort(SortTarget::Version, SortOrder::Ascend, 0), "bdca", false),
            (sort(SortTarget::Create, SortOrder::Descend, 1), "d", true),
            (sort(SortTarget::Mod, SortOrder::None, 3), "bdc", true),
            (sort(SortTarget::Value, SortOrder::Ascend, 4), "cdba", false),
            (RangeRequest { min_mod_revision: 7, ..RangeRequest::default() }, "ac", false),
            (RangeRequest { max_mod_revision: 6, limit: 1, ..RangeRequest::default() }, "b", true),
            (RangeRequest { min_create_revision: 2, max_create_revision: 5, ..RangeRequest::default() }, "bc", false),
        ];
        for (request, expected, more) in cases {
            assert_eq!(keys(&request), (expected.to_owned(), more), "{request:?}");
        }
    }

    #[test]
    fn the_store_reads_only_what_the_response_needs() {
        let all = || KeyRange::prefix("x");
        let asked = |request: RangeRequest| {
            let asked = RangeOptions::new(&request).store_request(all(), request.revision);
            (asked.limit, asked.content, asked.revision)
        };
        let plain = RangeRequest { limit: 5, revision: 3, ..RangeRequest::default() };
        assert_eq!(asked(plain), (Some(5), RangeContent::Values, Some(Revision(3))));
        let sorted = RangeRequest { limit: 5, revision: -1, sort_order: SortOrder::Descend.into(), ..RangeRequest::default() };
        assert_eq!(asked(sorted), (None, RangeContent::Values, None));
        let by_value = RangeRequest { keys_only: true, sort_target: SortTarget::Value.into(), ..RangeRequest::default() };
        assert_eq!(asked(by_value.clone()), (None, RangeContent::Values, None));
        let response = RangeOptions::new(&by_value).response(found());
        assert!(response.kvs.iter().all(|found| found.value.is_empty()), "the client asked for keys only");
        let counted = RangeRequest { count_only: true, ..RangeRequest::default() };
        assert_eq!(asked(counted), (None, RangeContent::CountOnly, None));
    }
}
