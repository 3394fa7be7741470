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
    /// The database, as in postgres://USER@HOST/NAME?sslmode=verify-full. The password may be in PGPASSWORD
    #[arg(
        value_name = "POSTGRES_URL",
        env = "POSTGRES_URL",
        hide_env_values = true
    )]
    pub(crate) database: String,
    /// A table, as in public.items; may be repeated
    #[arg(long = "table", value_name = "NAME", required = true)]
    pub(crate) tables: Vec<String>,
    /// The name under which a table is searched, once for each --table [default: the table's]
    #[arg(long = "namespace", short = 'n', value_name = "NAME")]
    pub(crate) namespaces: Vec<String>,
    /// Follow only the key and these columns
    #[arg(long, value_name = "COLUMN,...", value_delimiter = ',')]
    pub(crate) columns: Vec<String>,
    /// Give a column's attribute another name; may be repeated
    #[arg(long, value_name = "COLUMN=NAME")]
    pub(crate) rename: Vec<String>,
    /// Index these columns for full-text search
    #[arg(long, value_name = "COLUMN,...", value_delimiter = ',')]
    pub(crate) search: Vec<String>,
    /// Have a model of the server embed a column; may be repeated
    #[arg(long, value_name = "COLUMN=MODEL")]
    pub(crate) embed: Vec<String>,
    /// Store these columns as PostgreSQL prints them, such as a numeric with all its digits
    #[arg(long, value_name = "COLUMN,...", value_delimiter = ',')]
    pub(crate) as_string: Vec<String>,
    /// Store these arrays as JSON, which can hold nulls and more dimensions
    #[arg(long, value_name = "COLUMN,...", value_delimiter = ',')]
    pub(crate) as_json: Vec<String>,
    /// The distance of vectors
    #[arg(long, value_name = "NAME", default_value = "cosine_distance", value_parser = ["cosine_distance", "euclidean_squared", "dot_product"])]
    pub(crate) metric: String,
    /// Compare each table with its namespace, print the rows that differ, and exit: with 0 only if none does
    #[arg(long)]
    pub(crate) verify: bool,
    /// With --verify: correct those rows
    #[arg(long, requires = "verify")]
    pub(crate) repair: bool,
    /// End the following: drop the slots and publications, keep the documents, and exit
    #[arg(long, conflicts_with = "verify")]
    pub(crate) stop: bool,
    /// The start of the names of slots and publications. Two deployments that follow one table need different ones
    #[arg(long, value_name = "NAME", default_value = "elacsym")]
    pub(crate) slot_prefix: String,
    /// The most that one commit holds. A larger transaction becomes visible in parts
    #[arg(long, value_name = "SIZE", default_value = "16MiB")]
    pub(crate) commit_size: ByteSize,
    /// The least time between two commits, each of which is a write to the bucket
    #[arg(long, value_name = "DURATION", default_value = "20ms", value_parser = humantime::parse_duration)]
    pub(crate) commit_interval: Duration,
    /// The same while only other tables change. A query with postgres_lsn may wait this long
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = humantime::parse_duration)]
    pub(crate) idle_interval: Duration,
}

impl FollowArgs {
    /// Whether the command runs until it is ended, unlike `--verify` and `--stop`.
    pub fn is_continuous(&self) -> bool {
        !self.verify && !self.stop
    }
}
