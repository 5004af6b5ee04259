//! `trireme console sessions`: lists and ends the logins that client certificates have got.

use anyhow::{Context, Result, bail, ensure};
use clap::{Args, Subcommand};
use comfy_table::{Table, presets};
use http::{Method, Request};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use trireme_admin::api_args::ApiArgs;
use trireme_output::{OutputFormat, say};
use trireme_primitives::plural::counted;
use url::form_urlencoded;

const PATH: &str = "/console/api/sessions";

#[derive(Debug, Subcommand)]
pub enum SessionsCommand {
    /// Show who is logged in to the console with a client certificate.
    List {
        /// The format of the output.
        #[arg(long, short, value_enum, default_value_t = OutputFormat::Table)]
        output: OutputFormat,
        #[command(flatten)]
        api: ApiArgs,
    },
    /// Revoke sessions on all masters. Their users can log in again while their certificates are valid.
    Revoke {
        #[command(flatten)]
        selection: Selection,
        #[command(flatten)]
        api: ApiArgs,
    },
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct Selection {
    /// The id of one session, as `list` shows it.
    id: Option<String>,
    /// Revoke all sessions and unused login links of this user.
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Revoke all sessions and unused login links in the cluster.
    #[arg(long)]
    all: bool,
}

#[derive(Deserialize, Serialize)]
struct SessionList {
    items: Vec<Session>,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
struct Session {
    id: String,
    user: String,
    groups: Vec<String>,
    expires_at: String,
}

#[derive(Deserialize)]
struct Revoked {
    ended: usize,
}

/// # Errors
/// If no master answers, the caller lacks the permission, or no session has the id.
pub async fn run(command: SessionsCommand) -> Result<()> {
    match command {
        SessionsCommand::List { output, api } => {
            let sessions: SessionList = send(&api, Method::GET, PATH).await?;
            match output {
                OutputFormat::Json => say!("{}", serde_json::to_string_pretty(&sessions)?),
                OutputFormat::Table => say!("{}", table(sessions)),
            }
        }
        SessionsCommand::Revoke { selection, api } => {
            let Revoked { ended } = send(&api, Method::DELETE, &format!("{PATH}?{}", selection.query())).await?;
            if let Some(id) = selection.id {
                ensure!(ended > 0, "there is no session {id}; `trireme console sessions list` shows them");
            }
            say!("Ended {}.", counted(ended, "session"));
        }
    }
    Ok(())
}

impl Selection {
    fn query(&self) -> String {
        let (name, value) = match (&self.id, &self.user) {
            (Some(id), _) => ("id", id.clone()),
            (None, Some(user)) => ("user", user.clone()),
            (None, None) => ("all", self.all.to_string()),
        };
        form_urlencoded::Serializer::new(String::new()).append_pair(name, &value).finish()
    }
}

async fn send<T: DeserializeOwned>(api: &ApiArgs, method: Method, path: &str) -> Result<T> {
    let request = Request::builder().method(method).uri(path).body(Vec::new())?;
    match api.connect().await?.request(request).await {
        Ok(response) => Ok(response),
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 405) => {
            bail!("this cluster does not list sessions; upgrade its masters, or remove `console` from their --disable flag")
        }
        Err(kube::Error::Api(status)) => bail!("{}", status.message),
        Err(error) => Err(error).context("no master is responding; see `trireme status`"),
    }
}

fn table(sessions: SessionList) -> Table {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_width(u16::MAX);
    table.set_header(["ID", "USER", "GROUPS", "EXPIRES"]);
    for Session { id, user, groups, expires_at } in sessions.items {
        table.add_row([id, user, groups.join(","), expires_at]);
    }
    table
}
