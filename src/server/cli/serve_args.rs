//! The flags of `elacsym serve`, VecStore's among them, as settings.

use std::path::Path;

use clap::Args;

use super::SettingsArgs;
use super::demo::Demo;
use crate::config::{self, Settings, StorageSettings};
use crate::error::Result;

#[derive(Debug, Args)]
pub(super) struct ServeArgs {
    #[command(flatten)]
    settings: SettingsArgs,
    /// Address and port to listen on; port 0 picks a free one
    #[arg(long, value_name = "ADDR:PORT")]
    listen: Option<String>,
    /// Load 2,000 sample records into the namespace `tate`, unless they are already loaded, and print queries to try
    #[arg(long)]
    demo: bool,
    /// Enable the embedding model local/all-MiniLM-L6-v2, a download of 90 MB. With --demo, also embed the titles of the sample records
    #[arg(long)]
    embed: bool,
    /// Port for HTTP, on the IP address of the setting server.listen
    #[arg(long, value_name = "PORT", conflicts_with = "listen")]
    http_port: Option<u16>,
    /// Port for gRPC [default: 50051 if HTTP is on 127.0.0.1:3000 or off, otherwise none]
    #[arg(long, value_name = "PORT")]
    grpc_port: Option<u16>,
    /// Also serve Qdrant's API, on ports 6333 (REST) and 6334 (gRPC) of the same address
    #[arg(long)]
    qdrant: bool,
    /// Serve only HTTP
    #[arg(long)]
    no_grpc: bool,
    /// Serve only gRPC. This also turns off the web console and the metrics
    #[arg(long, conflicts_with = "no_grpc")]
    no_http: bool,
    /// Log at level debug
    #[arg(long)]
    debug: bool,
    /// Same as --storage-url, for compatibility with VecStore. VecStore's variable DB_PATH is used only if no store is configured and
    /// ./elacsym-data does not exist
    #[arg(short, long, value_name = "PATH", conflicts_with = "storage_url")]
    db_path: Option<String>,
    /// Same as --storage-url, for compatibility with VecStore's multi-tenant mode; overrides --db-path
    #[arg(long, value_name = "PATH", conflicts_with = "storage_url")]
    namespace_root: Option<String>,
    /// Accepted for compatibility with VecStore. The flag has no effect, because namespaces are always enabled
    #[arg(long)]
    namespaces: bool,
    /// Reject vectors written through the VecStore API unless they have N dimensions
    /// [default: the dimensions of each namespace's first vector]
    #[arg(long, value_name = "N")]
    dimension: Option<usize>,
}

impl ServeArgs {
    pub(super) fn demo(&self) -> Option<Demo> {
        self.demo.then_some(Demo {
            is_embedded: self.embed,
        })
    }

    /// Errors: `InvalidRequest` for invalid settings.
    pub(super) fn load(&self) -> Result<Settings> {
        let store_flag = self
            .namespace_root
            .as_ref()
            .or(self.db_path.as_ref())
            .or(self.settings.storage_url.as_ref());
        let settings = self.load_with_store(store_flag.cloned())?;
        // Other programs use that name too, so it must not move a server away from its data.
        let has_no_store = store_flag.is_none()
            && settings.storage.url == StorageSettings::default().url
            && !Path::new(&settings.storage.url).exists();
        match config::load::environment()
            .find(|(name, path)| has_no_store && name == "DB_PATH" && !path.is_empty())
        {
            Some((_, path)) => self.load_with_store(Some(path.to_string_lossy().into_owned())),
            None => Ok(settings),
        }
    }

    fn load_with_store(&self, url: Option<String>) -> Result<Settings> {
        let switch = |is_set: bool, value: &str| is_set.then(|| value.to_owned());
        let mut settings = self.settings.load(&[
            ("storage.url", &url),
            ("server.listen", &self.listen),
            ("server.http", &switch(self.no_http, "false")),
            (
                "server.grpc",
                &switch(self.no_grpc, "off").or(self.grpc_port.map(|port| port.to_string())),
            ),
            (
                "server.vecstore_dimension",
                &self.dimension.map(|dimension| dimension.to_string()),
            ),
            ("log.level", &switch(self.debug, "info,elacsym=debug")),
        ])?;
        if let Some(port) = self.http_port {
            settings.server.listen.set_port(port);
        }
        if self.qdrant {
            let [rest, grpc] = config::QdrantSettings::USUAL_PORTS
                .map(|port| (settings.server.listen.ip(), port).into());
            settings.qdrant.listen.get_or_insert(rest);
            if cfg!(feature = "grpc") {
                settings.qdrant.grpc_listen.get_or_insert(grpc);
            }
        }
        if self.embed {
            config::load::add_default_model(&mut settings);
        }
        Ok(settings)
    }
}
