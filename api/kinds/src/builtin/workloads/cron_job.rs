//! CronJob: creates jobs on a schedule.

use serde_json::Value;
use trireme_primitives::field::FieldError;
use trireme_schema::json::Json;

use super::{job, replicas, schedule};
use crate::{
    builtin::pod::template::spec_changes,
    cells::{self, NONE},
    kind::Kind,
    registry::Context,
    validation::Field,
};

/// The name of a job has 11 more, and must fit in a label.
const NAME_LIMIT_BYTES: usize = 52;

pub fn kind() -> Kind {
    let columns = [
        cells::text("Schedule", "spec.schedule"),
        cells::text_or("Timezone", "spec.timeZone", NONE),
        cells::column("Suspend", "Whether new jobs are held back.", suspended_cell).of_type("boolean"),
        cells::column("Active", "The number of running jobs.", |cron| cron.at("status.active").items().len()).of_type("integer"),
        cells::timed("Last Schedule", "Time since the last job was due.", |cron, now| {
            cron["status"].get("lastScheduleTime").map_or_else(|| NONE.to_owned(), |time| cells::since(time, now))
        }),
    ];
    let selector = replicas::selector_column("spec.jobTemplate.spec.selector", cells::selector);
    Kind::new("batch/v1", "CronJob")
        .generation(&["spec"])
        .defaults_of("batch.v1.CronJobSpec", |spec| {
            spec.set_default("concurrencyPolicy", "Allow");
            spec.set_default("failedJobsHistoryLimit", 1);
            spec.set_default("successfulJobsHistoryLimit", 3);
            spec.set_default("suspend", false);
        })
        .validate(validate)
        .columns(replicas::columns(columns, "spec.jobTemplate.spec.template").chain([selector]))
}

fn suspended_cell(cron: &Value) -> &'static str {
    if cron.at("spec.suspend").flag() { "True" } else { "False" }
}

fn validate(cron: &Field, old: Option<&Value>, context: &Context) {
    if !spec_changes(cron, old) {
        return;
    }
    let name = cron.at("metadata.name");
    let spec = cron.at("spec");
    let job = cron.at("spec.jobTemplate.spec");
    replicas::warn_of_name(cron, old);
    spec.at("schedule").required_syntax(schedule::is_schedule);
    spec.at("startingDeadlineSeconds").non_negative();
    spec.at("timeZone").optional_syntax(schedule::is_time_zone);
    spec.at("concurrencyPolicy").one_of(&["Allow", "Forbid", "Replace"]);
    job::spec::validate(&job, context);
    for selector in job.given("selector").iter() {
        selector.invalid("`selector` will be auto-generated");
    }
    if job["manualSelector"].flag() {
        job.at("manualSelector").report(|path| FieldError::not_supported(path, true, &["nil", "false"]));
    }
    spec.all_non_negative(&["successfulJobsHistoryLimit", "failedJobsHistoryLimit"]);
    if name.text().len() > NAME_LIMIT_BYTES {
        name.invalid(format!("must be no more than {NAME_LIMIT_BYTES} characters"));
    }
}
