//! `elacsym admin`: API keys, tenants, usage and the audit log. Prints JSON, a line for each item of a list.

use clap::{Args, Subcommand};
use elacsym_api::EmbeddedService;
use elacsym_client::{Admin, Pages};
use serde_json::{Map, Value, json};

use super::target::{TargetArgs, with_client, with_client_and_service};
use crate::error::{Error, Result};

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
    /// Print the size and usage of one namespace, or the totals of all namespaces
    Stats {
        #[command(flatten)]
        target: TargetArgs,
        namespace: Option<String>,
    },
    /// Print the quotas of each tier
    Tiers(TargetArgs),
    /// Print the audit log of changes to API keys, quotas and statuses, newest first
    Audit(TargetArgs),
}

#[derive(Debug, Subcommand)]
enum KeyCommand {
    /// Create an API key and print its secret, which cannot be shown again
    Create {
        #[command(flatten)]
        key: Subject,
        /// Role of the key: read, write, admin or erase. Each role includes the rights of the roles before it
        #[arg(long)]
        role: String,
        /// Namespaces that the key may use: names, prefixes such as 'acme-*', or '*' for all; may be repeated
        #[arg(
            long,
            alias = "namespace",
            value_name = "NAMES",
            value_delimiter = ',',
            required = true
        )]
        namespaces: Vec<String>,
        /// Let the key see only the documents that match this filter, such as "team = 'sales'"
        #[arg(long, short)]
        filter: Option<String>,
        /// Hide these attributes from the key; may be repeated
        #[arg(long, value_name = "ATTRIBUTES", value_delimiter = ',')]
        hide: Vec<String>,
        /// Accept attributes for --hide that none of the key's namespaces has yet
        #[arg(long, requires = "hide")]
        allow_unknown_attributes: bool,
        /// Seconds after which the key expires [default: no expiry]
        #[arg(long, value_name = "SECONDS")]
        ttl_seconds: Option<u64>,
        /// Maximum number of namespaces that the key may create [default: the limit of the tier in quota.default_tier]
        #[arg(long, value_name = "COUNT")]
        max_namespaces: Option<u64>,
    },
    /// Print or change the number of namespaces that an API key may create
    Quotas {
        #[command(flatten)]
        key: Subject,
        /// Use the limit of this tier: free, pro or enterprise
        #[arg(long)]
        tier: Option<String>,
        /// New limit: max_namespaces=COUNT, or max_namespaces=null for no limit
        #[arg(value_name = "QUOTA=VALUE")]
        quotas: Vec<String>,
    },
    /// List the API keys that are stored in the bucket
    List(TargetArgs),
    /// Replace the secret of an API key and print the new secret
    Rotate {
        #[command(flatten)]
        key: Subject,
        /// Seconds for which the old secret keeps working
        #[arg(long, value_name = "SECONDS", default_value_t = 0)]
        grace_seconds: u64,
    },
    /// Revoke an API key
    Revoke(Subject),
}

#[derive(Debug, Subcommand)]
enum TenantCommand {
    /// Create an empty namespace with quotas
    Create {
        #[command(flatten)]
        namespace: Subject,
        /// Human-readable name [default: the name of the namespace]
        #[arg(long, value_name = "TEXT")]
        display_name: Option<String>,
        #[command(flatten)]
        quotas: QuotaArgs,
    },
    /// List namespaces with their status and quotas
    List(TargetArgs),
    /// Print the status and quotas of a namespace
    Show(Subject),
    /// Change the given quotas of a namespace, and keep its other quotas
    Quotas {
        #[command(flatten)]
        namespace: Subject,
        #[command(flatten)]
        quotas: QuotaArgs,
    },
    /// Change the status of a namespace, for example to suspend it
    Status {
        #[command(flatten)]
        namespace: Subject,
        /// New status: active, read_only (changes are refused), suspended (all requests are refused) or pending_deletion (suspended, and
        /// deleted permanently after gc.undelete_grace)
        status: String,
    },
    /// Delete a namespace permanently, with its quotas, its usage and the access of the API keys that name it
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
    /// Set all quotas to the values of this tier: free, pro or enterprise
    #[arg(long)]
    tier: Option<String>,
    /// Individual quotas, such as max_vectors=50000, or max_batch_size=null for no limit
    #[arg(value_name = "QUOTA=VALUE")]
    quotas: Vec<String>,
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
            let name_and_value = quota
                .split_once('=')
                .and_then(|(name, value)| Some((name, serde_json::from_str(value).ok()?)));
            let (name, value) = name_and_value.ok_or_else(|| {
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
        } => print_reply(target, async |admin| admin.totals().await),
        AdminCommand::Stats {
            target,
            namespace: Some(name),
        } => print_reply(target, async |admin| admin.usage(name).await),
        AdminCommand::Tiers(target) => print_reply(target, async |admin| admin.tiers().await),
        AdminCommand::Audit(target) => print_pages(target, Admin::audit_log),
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
            allow_unknown_attributes,
            ttl_seconds,
            max_namespaces,
        } => {
            let filter = filter.as_ref().map(|text| {
                serde_json::from_str(text)
                    .ok()
                    .filter(Value::is_array)
                    .unwrap_or_else(|| json!(text))
            });
            let trim_all =
                |names: &[String]| -> Value { names.iter().map(|name| name.trim()).collect() };
            let quotas = max_namespaces.map(|max| json!({"max_namespaces": max}));
            let mut body = json!({
                "name": key.name, "role": role, "namespaces": trim_all(namespaces),
                "filter": filter, "hidden_attributes": trim_all(hide), "ttl_seconds": ttl_seconds,
                "quotas": quotas,
            });
            // An older server would refuse the field.
            if *allow_unknown_attributes {
                body["allow_unknown_attributes"] = json!(true);
            }
            print_secret(&key.target, async |admin| admin.create_key(&body).await)
        }
        KeyCommand::Quotas { key, tier, quotas } => {
            let body = QuotaArgs {
                tier: tier.clone(),
                quotas: quotas.clone(),
            }
            .body()?;
            print_reply(&key.target, async |admin| match &body {
                Some(body) => admin.set_key_quotas(&key.name, body).await,
                None => admin.key_quotas(&key.name).await,
            })
        }
        KeyCommand::List(target) => print_pages(target, Admin::keys),
        KeyCommand::Rotate { key, grace_seconds } => print_secret(&key.target, async |admin| {
            admin.rotate_key(&key.name, *grace_seconds).await
        }),
        KeyCommand::Revoke(Subject { target, name }) => {
            print_reply(target, async |admin| admin.revoke_key(name).await)
        }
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
            print_reply(&namespace.target, async |admin| {
                admin.create_tenant(&body).await
            })
        }
        TenantCommand::List(target) => print_pages(target, Admin::tenants),
        TenantCommand::Show(Subject { target, name }) => {
            print_reply(target, async |admin| admin.tenant(name).await)
        }
        TenantCommand::Quotas { namespace, quotas } => {
            let body = quotas.body()?.ok_or_else(|| {
                Error::invalid("expected --tier, or quotas such as max_vectors=50000")
            })?;
            print_reply(&namespace.target, async |admin| {
                admin.set_quotas(&namespace.name, &body).await
            })
        }
        TenantCommand::Status { namespace, status } => {
            print_reply(&namespace.target, async |admin| {
                admin.set_status(&namespace.name, status).await
            })
        }
        TenantCommand::Delete(Subject { target, name }) => {
            print_reply(target, async |admin| admin.delete_tenant(name).await)
        }
    }
}

fn print_reply(target: &TargetArgs, call: impl AsyncFnOnce(Admin) -> Result<Value>) -> Result<()> {
    let reply = with_client(target, async |client| call(client.admin()).await)?;
    println!("{reply:#}");
    Ok(())
}

/// Prints only a new secret to standard output, so that a script can capture it.
fn print_secret(target: &TargetArgs, call: impl AsyncFnOnce(Admin) -> Result<Value>) -> Result<()> {
    let key = with_client_and_service(target, async |client, bucket| {
        if let Some(location) = bucket.and_then(EmbeddedService::new_store) {
            eprintln!(
                "elacsym: note: created the new, empty store {location}: only servers on that store will know the key"
            );
        }
        call(client.admin()).await
    })?;
    eprintln!("the secret of key {} is shown only once:", key["name"]);
    println!("{}", key["key"].as_str().unwrap_or_default());
    Ok(())
}

fn print_pages(target: &TargetArgs, list: fn(&Admin) -> Pages<Value>) -> Result<()> {
    with_client(target, async |client| {
        let mut pages = list(&client.admin());
        while let Some(page) = pages.next().await? {
            page.items.iter().for_each(|item| println!("{item}"));
            for name in page.skipped {
                eprintln!("skipped {name:?}: its encryption key is revoked");
            }
        }
        Ok(())
    })
}
