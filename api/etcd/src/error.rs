//! etcd's errors with their texts and codes, which clients match on (`api/v3rpc/rpctypes` of etcd 3.5), and the conversion of
//! errors of the store and of the Raft group into them.

use tonic::{Code, Status};
use trireme_storage::store::StoreError;

use crate::group::GroupError;

/// Why a request failed. The texts are etcd's.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
pub enum EtcdError {
    #[error("etcdserver: key is not provided")]
    EmptyKey,
    #[error("etcdserver: key not found")]
    KeyNotFound,
    #[error("etcdserver: value is provided")]
    ValueProvided,
    #[error("etcdserver: lease is provided")]
    LeaseProvided,
    #[error("etcdserver: too many operations in txn request")]
    TooManyOperations,
    #[error("etcdserver: duplicate key given in txn request")]
    DuplicateKey,
    #[error("etcdserver: invalid sort option")]
    InvalidSortOption,
    #[error("etcdserver: request is too large")]
    RequestTooLarge,
    #[error("etcdserver: mvcc: required revision has been compacted")]
    Compacted,
    #[error("etcdserver: mvcc: required revision is a future revision")]
    FutureRevision,
    #[error("etcdserver: mvcc: database space exceeded")]
    NoSpace,
    #[error("etcdserver: too many requests")]
    TooManyRequests,
    #[error("etcdserver: requested lease not found")]
    LeaseNotFound,
    #[error("etcdserver: lease already exists")]
    LeaseExists,
    #[error("etcdserver: too large lease TTL")]
    LeaseTtlTooLarge,
    #[error("etcdserver: permission denied")]
    PermissionDenied,
    #[error("etcdserver: the client's certificate has expired")]
    CertificateExpired,
    #[error("etcdserver: authentication is not enabled")]
    AuthNotEnabled,
    #[error("etcdserver: member not found")]
    MemberNotFound,
    #[error("etcdserver: member ID already exist")]
    MemberExists,
    #[error("etcdserver: Peer URLs already exists")]
    PeerUrlExists,
    #[error("etcdserver: given member URLs are invalid")]
    BadMemberUrls,
    #[error("etcdserver: can only promote a learner member")]
    MemberNotLearner,
    #[error("etcdserver: can only promote a learner member which is in sync with leader")]
    LearnerNotReady,
    #[error("etcdserver: re-configuration failed due to not enough started members")]
    NotEnoughStartedMembers,
    /// Trireme's own: etcd has no such error.
    #[error("etcdserver: another change of the membership is under way")]
    MembershipChangeInProgress,
    #[error("etcdserver: corrupt cluster")]
    Corrupt,
    #[error("etcdserver: unhealthy cluster")]
    Unhealthy,
    #[error("etcdserver: not leader")]
    NotLeader,
    #[error("etcdserver: no leader")]
    NoLeader,
    #[error("etcdserver: bad leader transferee")]
    BadLeaderTransferee,
    #[error("etcdserver: request timed out, leader transfer took too long")]
    LeaderTransferTimeout,
    #[error("etcdserver: request timed out, possibly due to connection lost")]
    TimeoutConnectionLost,
    #[error("etcdserver: invalid downgrade target version")]
    InvalidDowngradeTarget,
    #[error("etcdserver: no inflight downgrade job")]
    NoDowngrade,
    /// The client's `lock` or `campaign` lost its lease while it waited.
    #[error("mutex: session is expired")]
    SessionExpired,
    #[error("election: no leader")]
    ElectionNoLeader,
    #[error("election: not leader")]
    ElectionNotLeader,
    #[error("\"leader\" field must be provided")]
    MissingLeaderKey,
    /// The response is larger than any client accepts. The text is the same as in grpc-go.
    #[error("grpc: trying to send message larger than max ({bytes} vs. {limit})")]
    ResponseTooLarge { bytes: u64, limit: u64 },
    /// etcd supports the request, and Trireme deliberately does not.
    #[error("etcdserver: {0}")]
    NotSupported(&'static str),
    /// An invalid request for which etcd has no error.
    #[error("etcdserver: {0}")]
    Invalid(String),
    #[error("etcdserver: {0}")]
    Internal(String),
}

impl EtcdError {
    /// The gRPC code that etcd sends with this text.
    pub fn code(&self) -> Code {
        match self {
            Self::EmptyKey
            | Self::KeyNotFound
            | Self::ValueProvided
            | Self::LeaseProvided
            | Self::TooManyOperations
            | Self::DuplicateKey
            | Self::InvalidSortOption
            | Self::RequestTooLarge
            | Self::BadMemberUrls
            | Self::InvalidDowngradeTarget
            | Self::MissingLeaderKey
            | Self::Invalid(_) => Code::InvalidArgument,
            Self::Compacted | Self::FutureRevision | Self::LeaseTtlTooLarge => Code::OutOfRange,
            Self::NoSpace | Self::TooManyRequests | Self::ResponseTooLarge { .. } => Code::ResourceExhausted,
            Self::LeaseNotFound | Self::MemberNotFound => Code::NotFound,
            Self::LeaseExists
            | Self::AuthNotEnabled
            | Self::MemberExists
            | Self::PeerUrlExists
            | Self::MemberNotLearner
            | Self::LearnerNotReady
            | Self::NotEnoughStartedMembers
            | Self::NotLeader
            | Self::BadLeaderTransferee
            | Self::NoDowngrade => Code::FailedPrecondition,
            Self::PermissionDenied => Code::PermissionDenied,
            Self::CertificateExpired => Code::Unauthenticated,
            Self::Unhealthy | Self::NoLeader | Self::LeaderTransferTimeout | Self::TimeoutConnectionLost => Code::Unavailable,
            Self::SessionExpired | Self::ElectionNoLeader | Self::ElectionNotLeader => Code::Unknown,
            Self::Corrupt => Code::DataLoss,
            Self::NotSupported(_) => Code::Unimplemented,
            Self::MembershipChangeInProgress | Self::Internal(_) => Code::Internal,
        }
    }

    /// The error that a member responded with, if it is one that Trireme's own clients handle.
    pub fn from_status(status: &Status) -> Option<Self> {
        HANDLED_BY_CLIENTS.into_iter().find(|error| error.to_string() == status.message())
    }
}

/// The errors that [`EtcdError::from_status`] recognizes.
const HANDLED_BY_CLIENTS: [EtcdError; 6] = [
    EtcdError::MemberNotLearner,
    EtcdError::LearnerNotReady,
    EtcdError::NotEnoughStartedMembers,
    EtcdError::MembershipChangeInProgress,
    EtcdError::Unhealthy,
    EtcdError::NoLeader,
];

impl From<EtcdError> for Status {
    fn from(error: EtcdError) -> Self {
        Self::new(error.code(), error.to_string())
    }
}

impl From<StoreError> for EtcdError {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Compacted { .. } => Self::Compacted,
            StoreError::FutureRevision { .. } => Self::FutureRevision,
            // Clients recognize this error by its exact text, so the remedy is in the log of the master.
            StoreError::NoSpace | StoreError::SizeLimit { .. } => Self::NoSpace,
            StoreError::Busy => Self::TooManyRequests,
            StoreError::LeaseNotFound(_) => Self::LeaseNotFound,
            StoreError::LeaseExists(_) => Self::LeaseExists,
            StoreError::KeyNotFound => Self::KeyNotFound,
            StoreError::DuplicateKey => Self::DuplicateKey,
            // No leader accepted the request, so clients may retry it here or at another member.
            StoreError::Unavailable(_) => Self::NoLeader,
            // The write may have been applied, so clients must not treat it as failed.
            StoreError::Unknown(_) => Self::TimeoutConnectionLost,
            StoreError::Diverged(_) => Self::Corrupt,
            StoreError::InvalidTransaction(reason) => Self::Invalid(reason),
            StoreError::Fenced { .. } | StoreError::Failed(_) => Self::Internal(error.to_string()),
        }
    }
}

impl From<GroupError> for EtcdError {
    fn from(error: GroupError) -> Self {
        match error {
            GroupError::NotFound => Self::MemberNotFound,
            GroupError::Exists => Self::MemberExists,
            GroupError::AddressTaken => Self::PeerUrlExists,
            GroupError::NotLearner => Self::MemberNotLearner,
            GroupError::NotReady(_) => Self::LearnerNotReady,
            GroupError::Unhealthy(_) => Self::Unhealthy,
            GroupError::QuorumLost(_) => Self::NotEnoughStartedMembers,
            GroupError::InProgress => Self::MembershipChangeInProgress,
            GroupError::NoLeader(_) => Self::NoLeader,
            GroupError::Failed(reason) => Self::Internal(reason),
        }
    }
}

/// The status for a failed request.
pub fn refuse(error: impl Into<EtcdError>) -> Status {
    error.into().into()
}

/// The metadata key for the full reason of a failed membership change. The message is etcd's short text, which clients match on.
pub const REASON: &str = "trireme-reason";

/// The status for a failed membership change, with its reason in the metadata.
pub fn refuse_change(error: GroupError) -> Status {
    let mut status = refuse(error.clone());
    note_reason(&mut status, &error);
    status
}

/// Adds the reason to the metadata of a status.
pub fn note_reason(status: &mut Status, error: &GroupError) {
    if let Ok(reason) = error.to_string().parse() {
        status.metadata_mut().insert(REASON, reason);
    }
}

#[cfg(test)]
mod tests {
    use trireme_storage::model::{LeaseId, Revision};

    use super::*;

    #[test]
    fn errors_of_the_store_become_etcds() {
        let old = StoreError::Compacted { requested: Revision(1), compacted: Revision(2) };
        let future = StoreError::FutureRevision { requested: Revision(2), current: Revision(1) };
        let cases = [
            (old, Code::OutOfRange, "etcdserver: mvcc: required revision has been compacted"),
            (future, Code::OutOfRange, "etcdserver: mvcc: required revision is a future revision"),
            (StoreError::LeaseNotFound(LeaseId(1)), Code::NotFound, "etcdserver: requested lease not found"),
            (StoreError::LeaseExists(LeaseId(1)), Code::FailedPrecondition, "etcdserver: lease already exists"),
            (StoreError::KeyNotFound, Code::InvalidArgument, "etcdserver: key not found"),
            (StoreError::DuplicateKey, Code::InvalidArgument, "etcdserver: duplicate key given in txn request"),
            (StoreError::NoSpace, Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded"),
            (
                StoreError::SizeLimit { size_bytes: 2, limit_bytes: 1 },
                Code::ResourceExhausted,
                "etcdserver: mvcc: database space exceeded",
            ),
            (StoreError::Busy, Code::ResourceExhausted, "etcdserver: too many requests"),
            (StoreError::Diverged("x".into()), Code::DataLoss, "etcdserver: corrupt cluster"),
            (StoreError::Unavailable("x".into()), Code::Unavailable, "etcdserver: no leader"),
            (
                StoreError::Unknown("x".into()),
                Code::Unavailable,
                "etcdserver: request timed out, possibly due to connection lost",
            ),
        ];
        for (error, code, words) in cases {
            let status = refuse(error);
            assert_eq!((status.code(), status.message()), (code, words));
        }
    }

    #[test]
    fn clients_recognize_errors_by_their_status() {
        for error in HANDLED_BY_CLIENTS {
            assert_eq!(EtcdError::from_status(&Status::from(error.clone())), Some(error));
        }
        assert_eq!(EtcdError::from_status(&Status::unavailable("connection refused")), None);
    }

    #[test]
    fn a_change_during_another_one_keeps_its_code_and_text() {
        let status = refuse_change(GroupError::InProgress);
        let text = "etcdserver: another change of the membership is under way";
        assert_eq!((status.code(), status.message()), (Code::Internal, text));
    }
}
