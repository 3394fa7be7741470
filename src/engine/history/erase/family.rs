//! Finds the namespaces that may have documents of another through branching, or through an earlier use of its name.
//!
//! A source keeps no list of its branches, and one that has merged its segments no longer pins any. So this reads the birth record
//! of every namespace.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::stream::{self, StreamExt, TryStreamExt};

use crate::catalog::name::{self, NameBinding};
use crate::catalog::{Catalog, read_genesis};
use crate::error::{Code, Error, Result};
use crate::format::record::Genesis;
use crate::history::backup::Repository;
use crate::lsm::state::Lifecycle;
use crate::namespace::Namespace;
use crate::types::{NamespaceId, NamespaceName};

/// Names per listing.
const NAMES_PER_PAGE: usize = 1_000;
/// Namespaces looked at together.
const CONCURRENCY: usize = 32;

/// A namespace of the family.
pub(super) struct Relative {
    pub(super) namespace: Arc<Namespace>,
    /// The number of its ancestors.
    pub(super) depth: usize,
}

impl Relative {
    pub(super) fn life(&self) -> Lifecycle {
        self.namespace.view().state.life
    }
}

/// The origin of an incarnation.
struct Descent {
    id: NamespaceId,
    name: NamespaceName,
    /// The sources with their names at birth, nearest first.
    ancestors: Vec<(NamespaceId, String)>,
}

impl Descent {
    fn root(&self) -> NamespaceId {
        self.ancestors.last().map_or(self.id, |(id, _)| *id)
    }
}

/// The test of whether an incarnation belongs to the family.
struct Kinship<'a> {
    name: &'a NamespaceName,
    /// The incarnations of that name that its tenant has had; `None` for all.
    incarnations: Option<BTreeSet<NamespaceId>>,
    roots: BTreeSet<NamespaceId>,
}

impl<'a> Kinship<'a> {
    /// Begins without roots.
    async fn of(catalog: &Catalog, name: &'a NamespaceName) -> Result<Self> {
        let incarnations = catalog.tenant_incarnations(name).await?;
        Ok(Self {
            name,
            incarnations: incarnations.map(BTreeSet::from_iter),
            roots: BTreeSet::new(),
        })
    }

    fn is_namesake(&self, id: NamespaceId, name: &str) -> bool {
        name == self.name.as_str()
            && (self.incarnations.as_ref()).is_none_or(|ids| ids.contains(&id))
    }

    /// A namesake that is removed for good shows only as an ancestor.
    fn includes(&self, descent: &Descent) -> bool {
        let mut ancestors = descent.ancestors.iter();
        self.roots.contains(&descent.root())
            || ancestors.any(|(id, name)| self.is_namesake(*id, name))
    }
}

/// Returns the family of a namespace, itself included, branches before their sources. With `stops_forks`, it removes the branches that
/// have no name yet, which pin files although no request can reach them. Errors: `Unavailable`, `Corrupted`.
pub(super) async fn find(
    catalog: &Catalog,
    namespace: &Arc<Namespace>,
    stops_forks: bool,
) -> Result<Vec<Relative>> {
    let own = descent(catalog, namespace.id()).await?;
    let dropped = stream::iter(catalog.dropped_ids().await?).map(|id| descent(catalog, id));
    let dropped: Vec<Option<Descent>> = dropped.buffered(CONCURRENCY).try_collect().await?;
    let mut others: Vec<Descent> = dropped.into_iter().flatten().collect();
    let mut kinship = Kinship::of(catalog, &namespace.name).await?;
    let namesakes = others
        .iter()
        .filter(|other| kinship.is_namesake(other.id, other.name.as_str()));
    let own_root = own.as_ref().map_or(namespace.id(), Descent::root);
    kinship.roots = namesakes.map(Descent::root).chain([own_root]).collect();
    others.extend(live_members(catalog, &kinship).await?);
    let mut family = vec![Relative {
        namespace: Arc::clone(namespace),
        depth: own.map_or(0, |own| own.ancestors.len()),
    }];
    let mut seen_ids = BTreeSet::from([namespace.id()]);
    for other in others {
        if kinship.includes(&other) && seen_ids.insert(other.id) {
            let mut opened = open(catalog, &other).await?;
            if opened.is_none() && stops_forks {
                catalog.erase_unnamed(&other.name, other.id).await?;
                opened = open(catalog, &other).await?;
            }
            family.extend(opened.map(|namespace| Relative {
                namespace,
                depth: other.ancestors.len(),
            }));
        }
    }
    family.sort_by_key(|relative| std::cmp::Reverse(relative.depth));
    Ok(family)
}

/// Finds the names of relatives of `own_name` that are gone but for their backups. Errors: `Unavailable`, `Corrupted`.
pub(super) async fn former_names(
    catalog: &Catalog,
    own_name: &NamespaceName,
    family: &[Relative],
    repository: &Repository,
) -> Result<Vec<NamespaceName>> {
    let mut kinship = Kinship::of(catalog, own_name).await?;
    for Relative { namespace, .. } in family {
        let descent = descent(catalog, namespace.id()).await?;
        kinship.roots.extend(descent.as_ref().map(Descent::root));
    }
    let kinship = &kinship;
    let if_related = |name: NamespaceName| async move {
        if family
            .iter()
            .any(|relative| relative.namespace.name == name)
        {
            return Ok(None);
        }
        let backups = repository.sibling(&name).list().await?.backups;
        for id in BTreeSet::from_iter(backups.into_iter().map(|(_, backup)| backup.namespace)) {
            if (descent(catalog, id).await?).is_some_and(|descent| kinship.includes(&descent)) {
                return Ok(Some(name));
            }
        }
        Ok::<_, Error>(None)
    };
    let names = stream::iter(repository.all_names().await?).map(if_related);
    let names: Vec<_> = names.buffered(CONCURRENCY).try_collect().await?;
    Ok(names.into_iter().flatten().collect())
}

/// Opens an incarnation, live or dropped; `None` for a fork that has not got as far as its name.
async fn open(catalog: &Catalog, descent: &Descent) -> Result<Option<Arc<Namespace>>> {
    let Descent { id, name, .. } = descent;
    match catalog.open_live(name).await {
        Ok(namespace) if namespace.id() == *id => return Ok(Some(namespace)),
        Err(error) if error.code() != Code::NamespaceNotFound => return Err(error),
        _ => {}
    }
    if catalog.is_unborn(name, *id).await? {
        return Ok(None);
    }
    let namespace = catalog.open_incarnation(name, *id, 0).await?;
    Ok((namespace.view().state.life != Lifecycle::Live).then_some(namespace))
}

async fn live_members(catalog: &Catalog, kinship: &Kinship<'_>) -> Result<Vec<Descent>> {
    let descent_of = |name: NamespaceName| async move {
        match name::resolve(&*catalog.shared.bucket, &name).await? {
            NameBinding::Live { id, .. } => descent(catalog, id).await,
            NameBinding::Nothing { .. } => Ok(None),
        }
    };
    let (mut members, mut start_after) = (Vec::new(), None);
    loop {
        let page = catalog
            .list("", start_after.as_ref(), NAMES_PER_PAGE)
            .await?;
        let mut descents = stream::iter(page.names)
            .map(descent_of)
            .buffered(CONCURRENCY);
        while let Some(descent) = descents.try_next().await? {
            members.extend(descent.filter(|descent| kinship.includes(descent)));
        }
        start_after = page.next_after;
        if start_after.is_none() {
            return Ok(members);
        }
    }
}

/// Follows the birth records of an incarnation, which are never deleted. `None` for another tenant's, whose key is revoked.
async fn descent(catalog: &Catalog, id: NamespaceId) -> Result<Option<Descent>> {
    let genesis = match read_genesis(&catalog.shared, id).await {
        Err(error) if error.code() == Code::EncryptionKeyUnavailable => None,
        outcome => outcome?,
    };
    let Some(genesis) = genesis else {
        return Ok(None);
    };
    let (mut ancestors, mut parent) = (Vec::new(), genesis.parent());
    while let Some(ancestor) = parent.filter(|next| ancestors.iter().all(|(id, _)| id != next)) {
        let genesis = read_genesis(&catalog.shared, ancestor).await?;
        parent = genesis.as_ref().and_then(Genesis::parent);
        let name = genesis.as_ref().map_or("", Genesis::name);
        ancestors.push((ancestor, name.to_owned()));
    }
    let name = NamespaceName::parse(genesis.name())?;
    Ok(Some(Descent {
        id,
        name,
        ancestors,
    }))
}
