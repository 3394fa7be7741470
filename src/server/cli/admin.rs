//! `elacsym admin`: API keys, tenants, usage and the audit log. Prints JSON, a line for each item of a list.

use clap::{Args, Subcommand};
use serde_json::{Map, Value, json};

use super::client::{Client, TargetArgs, encoded, with_client};
use super::namespaces::print;
use crate::error::{Error, Result};

const KEYS: &str = "/v1/admin/keys";
const TENANTS: &str = "/v1/admin/namespaces";

#[derive(Debug, Args)]
pub(super) struct AdminArgs {
    #[command(subcommand)]
    command: AdminCommand,
}

#[derive(Debug, Subcommand)]
enum AdminCommand {
    /// Create, list, rotate and revoke API keys
    #[command(subcommand, alias = "key")]
    Keys(KeyCommand),
    /// Create, list and delete namespaces, and set their quotas and status
    #[command(subcommand, aliases = ["ns", "namespace"])]
    Namespaces(TenantCommand),
    /// Print the size and usage of a namespace, or sums over all
    Stats {
        #[command(flatten)]
        target: TargetArgs,
        namespace: Option<String>,
    },
    /// Print the quotas of each tier
    Tiers(TargetArgs),
    /// Print the changes to keys, quotas and statuses, newest first
    Audit(TargetArgs),
}

#[derive(Debug, Subcommand)]
enum KeyCommand {
    /// Create a key and print its secret, which cannot be shown again
    Create {
        #[command(flatten)]
        key: Subject,
        /// read, write or admin; each includes the ones before it
        #[arg(long)]
        role: String,
        /// Names or prefixes, such as 'acme-*', or '*' for all; may be repeated
        #[arg(
            long,
            alias = "namespace",
            value_name = "NAMES",
            value_delimiter = ',',
            required = true
        )]
        namespaces: Vec<String>,
        /// Show the key only documents that match, such as "team = 'sales'"
        #[arg(long, short)]
        filter: Option<String>,
        /// Attributes that the key never sees; may be repeated
        #[arg(long, value_name = "ATTRIBUTES", value_delimiter = ',')]
        hide: Vec<String>,
        /// Lifetime of the key [default: no expiry]
        #[arg(long, value_name = "SECONDS")]
        ttl_seconds: Option<u64>,
        /// Namespaces that the key may create [default: as in quota.default_tier]
        #[arg(long, value_name = "COUNT")]
        max_namespaces: Option<u64>,
    },
    /// Print or change the limit on the namespaces that a key creates
    Quotas {
        #[command(flatten)]
        key: Subject,
        /// free, pro or enterprise: sets the limit of that tier
        #[arg(long)]
        tier: Option<String>,
        /// max_namespaces=COUNT, or max_namespaces=null for no limit
        #[arg(value_name = "QUOTA=VALUE")]
        quotas: Vec<String>,
    },
    /// List the stored keys
    List(TargetArgs),
    /// Replace a key's secret and print the new one
    Rotate {
        #[command(flatten)]
        key: Subject,
        /// Time for which the old secret still works
        #[arg(long, value_name = "SECONDS", default_value_t = 0)]
        grace_seconds: u64,
    },
    /// Revoke a key
    Revoke(Subject),
}

#[derive(Debug, Subcommand)]
enum TenantCommand {
    /// Create an empty namespace with quotas
    Create {
        #[command(flatten)]
        namespace: Subject,
        /// A name for people [default: the namespace's]
        #[arg(long, value_name = "TEXT")]
        display_name: Option<String>,
        #[command(flatten)]
        quotas: QuotaArgs,
    },
    /// List namespaces with their status and quotas
    List(TargetArgs),
    /// Print the status and quotas of a namespace
    Show(Subject),
    /// Change quotas; the others stay as they are
    Quotas {
        #[command(flatten)]
        namespace: Subject,
        #[command(flatten)]
        quotas: QuotaArgs,
    },
    /// Change the status
    Status {
        #[command(flatten)]
        namespace: Subject,
        /// active, suspended, read_only or pending_deletion
        status: String,
    },
    /// Delete a namespace permanently, with its quotas and usage
    Delete(Subject),
}

/// A key or namespace on a server or in a bucket.
#[derive(Debug, Args)]
struct Subject {
    #[command(flatten)]
    target: TargetArgs,
    name: String,
}

#[derive(Debug, Args)]
struct QuotaArgs {
    /// free, pro or enterprise: sets all quotas
    #[arg(long)]
    tier: Option<String>,
    /// Single quotas, such as max_vectors=50000 or max_batch_size=null
    #[arg(value_name = "QUOTA=VALUE")]
    quotas: Vec<String>,
}

impl Subject {
    /// Sends a request for this item of `collection`, and prints the response.
    fn call(
        &self,
        method: &str,
        collection: &str,
        suffix: &str,
        body: Option<&Value>,
    ) -> Result<()> {
        call(
            &self.target,
            method,
            &format!("{collection}/{}{suffix}", encoded(&self.name)),
            body,
        )
    }
}

impl QuotaArgs {
    /// The body of a change; `None` if there is none.
    fn body(&self) -> Result<Option<Value>> {
        let mut fields = Map::from_iter(
            self.tier
                .iter()
                .map(|tier| ("tier".to_owned(), json!(tier))),
        );
        for quota in &self.quotas {
            let parsed = quota
                .split_once('=')
                .and_then(|(name, value)| Some((name, serde_json::from_str(value).ok()?)));
            let (name, value) = parsed.ok_or_else(|| {
                Error::invalid(format!(
                    "expected QUOTA=NUMBER or QUOTA=null, found `{quota}`"
                ))
            })?;
            fields.insert(name.replace('-', "_"), value);
        }
        Ok((!fields.is_empty()).then_some(fields.into()))
    }
}

/// Runs `admin`. Errors: the server's error.
pub(super) fn admin(args: &AdminArgs) -> Result<()> {
    match &args.command {
        AdminCommand::Keys(command) => keys(command),
        AdminCommand::Namespaces(command) => tenants(command),
        AdminCommand::Stats {
            target,
            namespace: None,
        } => call(target, "GET", "/v1/admin/stats", None),
        AdminCommand::Stats {
            target,
            namespace: Some(name),
        } => call(
            target,
            "GET",
            &format!("{TENANTS}/{}/stats", encoded(name)),
            None,
        ),
        AdminCommand::Tiers(target) => call(target, "GET", "/v1/admin/tiers", None),
        AdminCommand::Audit(target) => list(target, "/v1/admin/audit", "entries"),
    }
}

fn keys(command: &KeyCommand) -> Result<()> {
    match command {
        KeyCommand::Create {
            key,
            role,
            namespaces,
            filter,
            hide,
            ttl_seconds,
            max_namespaces,
        } => {
            let filter = filter.as_ref().map(|text| {
                serde_json::from_str(text)
                    .ok()
                    .filter(Value::is_array)
                    .unwrap_or_else(|| json!(text))
            });
            let trimmed =
                |names: &[String]| -> Value { names.iter().map(|name| name.trim()).collect() };
            let mut body = json!({
                "name": key.name, "role": role, "namespaces": trimmed(namespaces),
                "filter": filter, "hidden_attributes": trimmed(hide), "ttl_seconds": ttl_seconds,
            });
            // Older servers refuse the field, even if it is null.
            if let Some(max) = max_namespaces {
                body["quotas"] = json!({"max_namespaces": max});
            }
            issue(&key.target, KEYS, &body)
        }
        KeyCommand::Quotas { key, tier, quotas } => {
            let body = QuotaArgs {
                tier: tier.clone(),
                quotas: quotas.clone(),
            }
            .body()?;
            let method = if body.is_some() { "PUT" } else { "GET" };
            key.call(method, KEYS, "/quotas", body.as_ref())
        }
        KeyCommand::List(target) => list(target, KEYS, "keys"),
        KeyCommand::Rotate { key, grace_seconds } => issue(
            &key.target,
            &format!("{KEYS}/{}/rotate", encoded(&key.name)),
            &json!({"grace_seconds": grace_seconds}),
        ),
        KeyCommand::Revoke(key) => key.call("DELETE", KEYS, "", None),
    }
}

fn tenants(command: &TenantCommand) -> Result<()> {
    match command {
        TenantCommand::Create {
            namespace,
            display_name,
            quotas,
        } => {
            let body =
                json!({"id": namespace.name, "name": display_name, "quotas": quotas.body()?});
            call(&namespace.target, "POST", TENANTS, Some(&body))
        }
        TenantCommand::List(target) => list(target, TENANTS, "namespaces"),
        TenantCommand::Show(namespace) => namespace.call("GET", TENANTS, "", None),
        TenantCommand::Quotas { namespace, quotas } => {
            let body = quotas.body()?.ok_or_else(|| {
                Error::invalid("expected --tier, or quotas such as max_vectors=50000")
            })?;
            namespace.call("PUT", TENANTS, "/quotas", Some(&body))
        }
        TenantCommand::Status { namespace, status } => {
            namespace.call("PUT", TENANTS, "/status", Some(&json!({"status": status})))
        }
        TenantCommand::Delete(namespace) => namespace.call("DELETE", TENANTS, "", None),
    }
}

fn call(target: &TargetArgs, method: &str, path: &str, body: Option<&Value>) -> Result<()> {
    let answer = with_client(target, async |client| client.ask(method, path, body).await)?;
    print(&format!("{answer:#}"));
    Ok(())
}

/// Prints only a new secret to standard output, so that a script can capture it.
fn issue(target: &TargetArgs, path: &str, body: &Value) -> Result<()> {
    let key = with_client(target, async |client| {
        client.ask("POST", path, Some(body)).await
    })?;
    eprintln!("the secret of key {} is shown only once:", key["name"]);
    print(key["key"].as_str().unwrap_or_default());
    Ok(())
}

fn list(target: &TargetArgs, path: &str, field: &str) -> Result<()> {
    with_client(target, async |client: &Client| {
        let mut cursor = String::new();
        loop {
            let page = client
                .ask("GET", &format!("{path}?cursor={cursor}"), None)
                .await?;
            page[field]
                .as_array()
                .into_iter()
                .flatten()
                .for_each(|item| print(&item.to_string()));
            match page["next_cursor"].as_str() {
                Some(next) => cursor = encoded(next),
                None => return Ok(()),
            }
        }
    })
}
