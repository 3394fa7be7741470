//! `elacsym doctor`: validates the settings, runs the store's conformance checks and cleans up after crashes.
//!
//! `thorough.rs` has the longer examination, whose parts are `objects.rs` and `namespaces.rs`.

mod namespaces;
mod objects;
mod redaction;
mod thorough;

pub(super) use self::thorough::examine;
use super::startup;
use crate::access::Authenticator;
use crate::config::Settings;
use crate::error::Result;
use crate::http::Tls;
use crate::node::{Node, Parts, preflight};
use crate::store::{self, Bucket, Provider};
use crate::vector::kernel;

/// Runs the checks and prints the results. Errors: the first failure.
pub(super) fn doctor(settings: &Settings) -> Result<()> {
    startup::runtime()?.block_on(async {
        Tls::load(&settings.tls).await?;
        let node_parts = Parts::open_unchecked(settings).await?;
        Authenticator::check_token_settings(&settings.jwt, &node_parts.clock).await?;
        println!("settings: sound");
        println!("{}", describe_access(settings));
        println!("distance kernels: {}", kernel::selected());
        println!("store: {}", node_parts.location);
        preflight::check_file_system(&node_parts, &settings.storage)?;
        preflight::check_conformance(&node_parts).await?;
        preflight::check_clocks(&node_parts).await?;
        println!("store laws: all kept");
        report_retention(&*node_parts.bucket);
        if node_parts.location.contains("tigris") || node_parts.location.contains("t3.storage.dev") {
            println!(
                "regions: unknown; a Global or Dual-region bucket of Tigris can lose writes, so use a Single-region or Multi-region bucket"
            );
        }
        if settings.backup.url.is_some() {
            let node = Node::without_disk_cache(settings, &node_parts)?;
            node.engine().backups().check_destination().await?;
            println!("backups: `backup.url` accepts writes");
        }
        if let Some(report) = store::open::sweep(&settings.storage.url).await? {
            println!(
                "unfinished files of crashed writers: {} removed ({} bytes), {} younger than an hour kept",
                report.removed, report.bytes, report.young
            );
            if report.failed > 0 {
                println!("files and directories that could not be read or removed: {}", report.failed);
            }
        }
        Ok(())
    })
}

/// Prints whether the store keeps deleted objects, as far as its responses so far tell.
fn report_retention(bucket: &dyn Bucket) {
    let Some(provider) = bucket.provider() else {
        return;
    };
    if bucket.keeps_versions() {
        println!(
            "versioning: on; deleted and erased data stays, and is billed, until a lifecycle rule expires noncurrent versions"
        );
    } else if provider == Provider::Google {
        println!(
            "versioning: unknown; this store's responses do not tell, so check the bucket's settings"
        );
    } else {
        println!("versioning: not seen");
    }
    match provider {
        Provider::S3 => {}
        Provider::Google => println!(
            "soft delete: unknown; by default a bucket keeps deleted and erased data for seven days, and bills it"
        ),
        Provider::Azure => println!(
            "soft delete: unknown; if the account has it on, deleted and erased data stays for its retention period, and is billed"
        ),
    }
}

/// The hosts and origins that the server accepts, with the settings that add more.
fn describe_access(settings: &Settings) -> String {
    let join_names = |always: &str, allowed_names: &[String]| {
        let names: Vec<_> = [always]
            .into_iter()
            .chain(allowed_names.iter().map(String::as_str))
            .collect();
        names.join(", ")
    };
    let (keys, hosts) = if settings.is_open() {
        (
            "not required",
            join_names("localhost, IP addresses", &settings.server.allowed_hosts),
        )
    } else {
        ("required", "any, since keys are required".to_owned())
    };
    let origins = join_names("the server's own", &settings.server.allowed_origins);
    format!(
        "API keys: {keys}\nhosts (`server.allowed_hosts`): {hosts}\norigins of web pages (`server.allowed_origins`): {origins}"
    )
}
