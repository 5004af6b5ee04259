//! The KV service: reads, writes, transactions and compaction.

use tonic::{Request, Response, Status, body::Body};
use trireme_storage::model::{Operation, OperationResult, Revision, Transaction, TransactionResult};

use crate::{
    caller::Caller,
    check, convert,
    error::{EtcdError, refuse},
    operation,
    paged_range::{self, AcceptsReplacementBody, PageBytes, ReplacementBody},
    proto::etcdserverpb::{
        CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, RangeRequest,
        RangeResponse, TxnRequest, TxnResponse, kv_server::Kv,
    },
    range::RangeOptions,
    server::EtcdServer,
};

impl EtcdServer {
    /// Reads a range into one response message. The read is linearizable unless the request says `serializable`.
    async fn read_range(&self, request: RangeRequest) -> Result<RangeResponse, EtcdError> {
        let options = RangeOptions::new(&request);
        let store_request = options.store_request(convert::key_range(&request.key, &request.range_end), request.revision);
        if !request.serializable {
            self.inner.store.read_barrier().await?;
        }
        let found = self.inner.store.range(store_request).await?;
        let header = self.header_at(found.revision);
        Ok(RangeResponse { header, ..options.response(found) })
    }

    /// As [`Self::read_range`], but the response is sent page by page while it is read. For ranges that need no postprocessing.
    async fn read_range_in_pages(&self, request: RangeRequest) -> Result<Body, EtcdError> {
        let keys = convert::key_range(&request.key, &request.range_end);
        let store_request = RangeOptions::new(&request).store_request(keys, request.revision);
        if !request.serializable {
            self.inner.store.read_barrier().await?;
        }
        let server = self.clone();
        let store = self.inner.store.clone();
        let sizes = self.inner.range_sizes.clone();
        paged_range::start(store, sizes, store_request, PageBytes::DEFAULT, move |revision| server.header_at(revision)).await
    }

    async fn authorize(&self, transaction: &Transaction, caller: &Caller) -> Result<(), EtcdError> {
        if *caller == Caller::Administrator {
            return Ok(());
        }
        for range in operation::accessed_ranges(transaction).iter() {
            caller.check_keys(range)?;
        }
        self.check_leases(caller, operation::attached_leases(transaction)).await
    }

    /// Runs one operation that changes keys.
    async fn write(&self, operation: Operation, caller: Caller) -> Result<(Revision, OperationResult), EtcdError> {
        let transaction = Transaction { success: vec![operation], ..Transaction::default() };
        self.authorize(&transaction, &caller).await?;
        let TransactionResult { revision, mut responses, .. } = self.inner.store.transact(transaction).await?;
        let result =
            responses.pop().ok_or_else(|| EtcdError::Internal("the store returned no result for an operation".to_owned()))?;
        Ok((revision, result))
    }

    async fn put_key(&self, request: PutRequest, caller: Caller) -> Result<PutResponse, EtcdError> {
        check::put(&request)?;
        check::size(&request)?;
        let (revision, result) = self.write(operation::put(&request), caller).await?;
        let OperationResult::Put { previous } = result else { return Err(unexpected_result(&result)) };
        Ok(PutResponse { header: self.header_at(revision), ..operation::put_response(previous) })
    }

    async fn delete_keys(&self, request: DeleteRangeRequest, caller: Caller) -> Result<DeleteRangeResponse, EtcdError> {
        check::delete(&request)?;
        check::size(&request)?;
        let (revision, result) = self.write(operation::delete(&request), caller).await?;
        let OperationResult::Delete { deleted, previous } = result else { return Err(unexpected_result(&result)) };
        Ok(DeleteRangeResponse { header: self.header_at(revision), ..operation::delete_response(deleted, previous) })
    }

    async fn run_transaction(&self, request: TxnRequest, caller: Caller) -> Result<TxnResponse, EtcdError> {
        check::transaction(&request)?;
        check::size(&request)?;
        let transaction = operation::transaction(&request)?;
        trireme_storage::validate::validate(&transaction)?;
        self.authorize(&transaction, &caller).await?;
        let result = self.inner.store.transact(transaction).await?;
        let header = self.header_at(result.revision);
        Ok(TxnResponse { header, ..operation::transaction_response(&request, result) })
    }

    /// Compacts the history. `physical` needs no handling: the write that moves the compaction point also deletes the rows.
    async fn compact_history(&self, request: CompactionRequest, caller: Caller) -> Result<CompactionResponse, EtcdError> {
        caller.check_administrator()?;
        // etcd's error for a revision that is not positive: every store is compacted up to 0.
        let revision = u64::try_from(request.revision).map_err(|_| EtcdError::Compacted)?;
        self.inner.store.compact(Revision(revision)).await?;
        Ok(CompactionResponse { header: self.header() })
    }
}

fn unexpected_result(result: &OperationResult) -> EtcdError {
    EtcdError::Internal(format!("the store returned the result of another operation: {result:?}"))
}

#[tonic::async_trait]
impl Kv for EtcdServer {
    async fn range(&self, request: Request<RangeRequest>) -> Result<Response<RangeResponse>, Status> {
        let accepts_replacement = request.extensions().get::<AcceptsReplacementBody>().is_some();
        let caller = Caller::from_request(&request);
        let request = request.into_inner();
        check::range(&request).map_err(refuse)?;
        caller.check_keys(&convert::key_range(&request.key, &request.range_end)).map_err(refuse)?;
        if !accepts_replacement || request.range_end.is_empty() || RangeOptions::new(&request).needs_postprocessing() {
            return self.read_range(request).await.map(Response::new).map_err(refuse);
        }
        let body = self.read_range_in_pages(request).await.map_err(refuse)?;
        let mut response = Response::new(RangeResponse::default());
        response.extensions_mut().insert(ReplacementBody::new(body));
        Ok(response)
    }

    async fn put(&self, request: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        let caller = Caller::from_request(&request);
        self.put_key(request.into_inner(), caller).await.map(Response::new).map_err(refuse)
    }

    async fn delete_range(&self, request: Request<DeleteRangeRequest>) -> Result<Response<DeleteRangeResponse>, Status> {
        let caller = Caller::from_request(&request);
        self.delete_keys(request.into_inner(), caller).await.map(Response::new).map_err(refuse)
    }

    async fn txn(&self, request: Request<TxnRequest>) -> Result<Response<TxnResponse>, Status> {
        let caller = Caller::from_request(&request);
        self.run_transaction(request.into_inner(), caller).await.map(Response::new).map_err(refuse)
    }

    async fn compact(&self, request: Request<CompactionRequest>) -> Result<Response<CompactionResponse>, Status> {
        let caller = Caller::from_request(&request);
        self.compact_history(request.into_inner(), caller).await.map(Response::new).map_err(refuse)
    }
}
