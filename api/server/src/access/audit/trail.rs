//! Follows one request through its stages. The last event is written when the recording is dropped, so a client cannot avoid it
//! by closing its connection.

use std::sync::{Arc, Weak};

use http::{HeaderName, HeaderValue, Request, Response, request::Parts};
use jiff::Timestamp;
use serde_json::{Value, json};
use trireme_kinds::status::Status;
use trireme_schema::json::{Json, micro_time_text};

use super::{
    auditor::Auditor,
    event::{Event, TRUNCATED_ANNOTATION, header_text},
    policy::Stage,
    response::Document,
};
use crate::{
    access::authorization::Attributes,
    caller::{
        audit_notes::{AuditNotes, Detail, Level},
        context::RequestContext,
        user::UserInfo,
    },
    http::{
        body,
        body::{RequestBody, ResponseBody},
    },
    limits::{
        caller_class::CallerClass,
        stream_limit::StreamPermit,
        work_pool::{HEAVY_BYTES, WorkPool},
    },
    objects::Objects,
};

const AUDIT_ID: HeaderName = HeaderName::from_static("audit-id");
/// These and watches have the stage `ResponseStarted`.
const LONG_RUNNING_SUBRESOURCES: [&str; 5] = ["attach", "exec", "log", "portforward", "proxy"];
const ABANDONED: &str = "the client disconnected before the response; the request may or may not have been carried out";

/// What the trails of all requests share.
pub struct Audit {
    pub auditor: Auditor,
    pub objects: Arc<Objects>,
    pub work_pool: Arc<WorkPool>,
}

pub struct Trail {
    audit: Arc<Audit>,
    id: HeaderValue,
    received_at: Timestamp,
    /// `None` before the caller is known, and if the policy ignores the request.
    recording: Option<Recording>,
}

struct Recording {
    audit: Arc<Audit>,
    event: Event,
    notes: AuditNotes,
    detail: Detail,
    omitted: Vec<Stage>,
    class: CallerClass,
    is_long_running: bool,
    last_stage: Stage,
}

impl Trail {
    pub fn new(audit: &Arc<Audit>, request: &Request<RequestBody>) -> Option<Box<Self>> {
        let given = request.headers().get(AUDIT_ID).filter(|id| !id.is_empty()).cloned();
        let id = given.or_else(|| audit.objects.new_uid().to_string().try_into().ok())?;
        Some(Box::new(Self { audit: audit.clone(), id, received_at: audit.objects.now(), recording: None }))
    }

    /// Asks the policy, and connects the caller's context with the event. `caller` is `None` if authentication has failed.
    pub fn begin(&mut self, request: &Parts, attributes: &Attributes<'_>, caller: Option<&mut RequestContext>) {
        let user = caller.as_ref().map(|caller| &*caller.user);
        let decided = self.audit.auditor.policy.get().decide(user, attributes);
        let Some((detail, omitted)) = decided else { return };
        let mut event = Event::new(request, attributes, user);
        event.fields["level"] = json!(detail.level);
        event.fields["auditID"] = header_text(&self.id).into();
        event.fields["requestReceivedTimestamp"] = micro_time_text(self.received_at).into();
        let recording = self.recording.insert(Recording {
            audit: self.audit.clone(),
            event,
            notes: AuditNotes::new(detail),
            detail,
            omitted,
            class: caller
                .as_deref()
                .map_or_else(|| CallerClass::for_caller(&RequestContext::anonymous()), CallerClass::for_caller),
            is_long_running: attributes.verb == "watch" || LONG_RUNNING_SUBRESOURCES.contains(&attributes.subresource),
            last_stage: Stage::ResponseComplete,
        });
        match caller {
            Some(caller) => {
                caller.audit = recording.notes.clone();
                recording.record(Stage::RequestReceived, self.received_at);
            }
            // As in Kubernetes, this is the only stage of a 401.
            None => recording.last_stage = Stage::ResponseStarted,
        }
    }

    pub fn note_impersonated(&mut self, user: &UserInfo, constraint: Option<&str>) {
        if let Some(recording) = &mut self.recording {
            recording.event.fields["impersonatedUser"] = user.to_json();
            if let Some(verb) = constraint {
                recording.event.fields.set("authenticationMetadata.impersonationConstraint", verb);
            }
        }
    }

    pub fn note_panic(&mut self) {
        if let Some(recording) = &mut self.recording {
            recording.last_stage = Stage::Panic;
        }
    }

    pub async fn finish(self: Box<Self>, mut response: Response<ResponseBody>) -> Response<ResponseBody> {
        response.headers_mut().insert(AUDIT_ID, self.id);
        let Some(mut recording) = self.recording else { return response };
        recording.note_response(&mut response).await;
        if !recording.is_long_running || recording.last_stage != Stage::ResponseComplete {
            return response;
        }
        recording.record(Stage::ResponseStarted, self.audit.objects.now());
        // An upgraded connection outlives the body of its response.
        let Some(permit) = response.extensions().get().and_then(Weak::<StreamPermit>::upgrade) else {
            return response.map(|body| body::keeping(body, recording));
        };
        permit.keep(recording);
        response
    }
}

impl Recording {
    async fn note_response(&mut self, response: &mut Response<ResponseBody>) {
        let code = response.status().as_u16();
        let detail = self.detail;
        self.event.set_status(code, &Value::Null);
        // The OpenAPI documents are large, and the same for everybody.
        if !self.event.fields.has("objectRef") && code < 400 {
            return;
        }
        let (status, json) = match Document::from_response(response, detail.level).await {
            Some(large) if large.bytes.len() > HEAVY_BYTES => {
                self.audit.work_pool.run(self.class, move || large.read(detail)).await
            }
            Some(small) => small.read(detail),
            None => (Value::Null, None),
        };
        if detail.level == Level::RequestResponse && json.is_none() && !self.is_long_running {
            self.notes.annotate(TRUNCATED_ANNOTATION, "true");
        }
        self.event.set_status(code, &status);
        self.event.response_json = json;
    }

    fn record(&mut self, stage: Stage, time: Timestamp) {
        if self.omitted.contains(&stage) {
            return;
        }
        self.event.add(self.notes.take());
        self.event.fields["stage"] = json!(stage);
        self.event.fields["stageTimestamp"] = micro_time_text(time).into();
        self.audit.auditor.record(&self.event);
    }
}

impl Drop for Recording {
    fn drop(&mut self) {
        if !self.event.fields.has("responseStatus") {
            let status = Status::timeout(ABANDONED);
            self.event.set_status(status.code, &status.to_json());
        }
        self.record(self.last_stage, self.audit.objects.now());
    }
}
