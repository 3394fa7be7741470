//! The flags of `elacsym follow`.

use std::time::Duration;

use bytesize::ByteSize;
use clap::Args;

/// The tables to follow, and how their columns are stored.
#[derive(Debug, Args)]
#[command(
    after_help = "With several tables, put its namespace before each column, as in --search items.title."
)]
pub struct FollowArgs {
    /// Connection URL of the database, such as postgres://USER@HOST/NAME?sslmode=verify-full. The password may be given in PGPASSWORD
    #[arg(
        value_name = "POSTGRES_URL",
        env = "POSTGRES_URL",
        hide_env_values = true
    )]
    pub(crate) database: String,
    /// Table to follow, such as public.items; may be repeated
    #[arg(long = "table", value_name = "NAME", required = true)]
    pub(crate) tables: Vec<String>,
    /// Name under which the table is searched. Give it once for each --table, in the same order [default: the name of the table]
    #[arg(long = "namespace", short = 'n', value_name = "NAME")]
    pub(crate) namespaces: Vec<String>,
    /// Copy only the primary key and these columns
    #[arg(long, value_name = "COLUMN,...", value_delimiter = ',')]
    pub(crate) columns: Vec<String>,
    /// Store a column under another attribute name; may be repeated
    #[arg(long, value_name = "COLUMN=NAME")]
    pub(crate) rename: Vec<String>,
    /// Index these columns for full-text search
    #[arg(long, value_name = "COLUMN,...", value_delimiter = ',')]
    pub(crate) search: Vec<String>,
    /// Embed the text of a column with a model that is configured on the server; may be repeated
    #[arg(long, value_name = "COLUMN=MODEL")]
    pub(crate) embed: Vec<String>,
    /// Store these columns as strings, as PostgreSQL prints them, for example to keep all digits of a numeric
    #[arg(long, value_name = "COLUMN,...", value_delimiter = ',')]
    pub(crate) as_string: Vec<String>,
    /// Store these array columns as JSON, which can hold null elements and several dimensions
    #[arg(long, value_name = "COLUMN,...", value_delimiter = ',')]
    pub(crate) as_json: Vec<String>,
    /// Distance metric for vector search
    #[arg(long, value_name = "NAME", default_value = "cosine_distance", value_parser = ["cosine_distance", "euclidean_squared", "dot_product"])]
    pub(crate) metric: String,
    /// Compare each table with its namespace, print the rows that differ, and exit. The exit status is 0 only if no row differs
    #[arg(long)]
    pub(crate) verify: bool,
    /// With --verify: correct the rows that differ in the namespace
    #[arg(long, requires = "verify")]
    pub(crate) repair: bool,
    /// Stop following for good: drop the replication slots and publications in PostgreSQL, and exit. The namespaces keep their documents
    #[arg(long, conflicts_with = "verify")]
    pub(crate) stop: bool,
    /// Start even if PostgreSQL sets no limit on the WAL that a slot retains, may take the follower for a synchronous standby, or the
    /// event trigger cannot be created
    #[arg(long)]
    pub(crate) accept_risks: bool,
    /// Copy the table again although columns were renamed since this copy, such as items-pg1, or since any copy with `all`. API keys and
    /// tokens that hide only the old names can then read these columns
    #[arg(long, value_name = "COPY,...", value_delimiter = ',')]
    pub(crate) accept_renames: Vec<String>,
    /// Prefix for the names of replication slots and publications. Two deployments that follow the same table need different prefixes
    #[arg(long, value_name = "NAME", default_value = "elacsym")]
    pub(crate) slot_prefix: String,
    /// Maximum size of one commit to the namespace. A larger transaction becomes visible in parts
    #[arg(long, value_name = "SIZE", default_value = "16MiB")]
    pub(crate) commit_size: ByteSize,
    /// Minimum time between two commits to the namespace. Each commit is a write to the bucket
    #[arg(long, value_name = "DURATION", default_value = "20ms", value_parser = humantime::parse_duration)]
    pub(crate) commit_interval: Duration,
    /// Minimum time between two commits while only other tables of the database change. A query with postgres_lsn may wait this long
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = humantime::parse_duration)]
    pub(crate) idle_interval: Duration,
}

impl FollowArgs {
    /// Whether the command runs until it is ended, unlike `--verify` and `--stop`.
    pub fn is_continuous(&self) -> bool {
        !self.verify && !self.stop
    }
}
