//! Tenants for programs that embed the engine.

use elacsym_engine::{Elacsym, Namespace, Options};

use crate::error::{Error, Result};
use crate::format::access::LIBRARY_ACTOR;
use crate::tenancy::{Tenancy, TenantStats};
use crate::types::NamespaceName;
use crate::types::quota::Quotas;

/// A database whose namespaces have names, quotas and usage, which it shares with the servers on its store.
///
/// Enforces the quotas of documents, storage, dimensions and model tokens, as they were at its own last call. The other quotas and the
/// statuses concern requests to a server.
///
/// ```
/// use elacsym_api::{Namespaces, Quotas};
/// use elacsym_engine::{Document, Options, Write};
///
/// # #[tokio::main]
/// # async fn main() -> elacsym_engine::Result<()> {
/// let tenants = Namespaces::open("memory://", Options::default()).await?;
/// let quotas = Quotas { max_vectors: Some(1), ..Quotas::default() };
/// let acme = tenants.create("acme", "Acme Inc.", Some(quotas)).await?;
///
/// acme.write(Write::new().upsert([Document::new(1)])).await?;
/// assert!(acme.write(Write::new().upsert([Document::new(2)])).await.is_err());
/// assert_eq!(tenants.stats("acme").await?.usage.upserts, 1);
/// tenants.close().await;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Namespaces {
    db: Elacsym,
    tenancy: Tenancy,
}

impl Namespaces {
    /// Opens a store. Errors: as [`Elacsym::open`].
    pub async fn open(url: &str, options: Options) -> Result<Self> {
        let db = Elacsym::open(url, options).await?;
        let any_namespace = db.namespace("any");
        let (node, settings, _) = any_namespace.engine_parts()?;
        let tenancy = Tenancy::new(node.engine(), settings)?;
        tenancy.log.refresh().await?;
        Ok(Self { db, tenancy })
    }

    /// The database, for reads and writes.
    pub fn db(&self) -> &Elacsym {
        &self.db
    }

    /// Creates an empty namespace; without `quotas`, in the default tier. Errors: `Conflict` if it exists.
    pub async fn create(
        &self,
        id: &str,
        display_name: &str,
        quotas: Option<Quotas>,
    ) -> Result<Namespace> {
        let quotas = check_quotas(quotas.unwrap_or(self.tenancy.default_quotas()))?;
        self.tenancy
            .create(
                LIBRARY_ACTOR,
                &NamespaceName::parse(id)?,
                Some(display_name),
                quotas,
            )
            .await?;
        Ok(self.db.namespace(id))
    }

    /// Replaces the quotas of a namespace. Errors: `NotFound`.
    pub async fn set_quotas(&self, id: &str, quotas: Quotas) -> Result<()> {
        let (id, quotas) = (NamespaceName::parse(id)?, check_quotas(quotas)?);
        self.tenancy
            .set_quotas(LIBRARY_ACTOR, &id, |_| quotas)
            .await
            .map(drop)
    }

    /// Returns the quotas, the size and the usage of a namespace. Errors: `NotFound`.
    pub async fn stats(&self, id: &str) -> Result<TenantStats> {
        self.tenancy.stats(&NamespaceName::parse(id)?).await
    }

    /// Deletes a namespace permanently, with its quotas and usage. Errors: `NotFound`.
    pub async fn delete(&self, id: &str) -> Result<()> {
        self.tenancy
            .delete(LIBRARY_ACTOR, &NamespaceName::parse(id)?)
            .await
    }

    /// Stores the usage, and closes the database.
    pub async fn close(self) {
        self.tenancy.finish().await;
        self.db.close().await;
    }
}

/// Servers read these quotas, and rely on their ranges.
fn check_quotas(quotas: Quotas) -> Result<Quotas> {
    let (rate, cost) = (quotas.max_requests_per_second, quotas.max_query_cost);
    if rate.is_none_or(|rate| rate.is_finite() && rate > 0.0)
        && cost.is_none_or(|cost| (0.0..=1.0).contains(&cost))
    {
        return Ok(quotas);
    }
    Err(Error::invalid(format!(
        "quotas: expected a finite rate above 0 and a cost of 0 to 1, found {rate:?} and {cost:?}"
    )))
}
