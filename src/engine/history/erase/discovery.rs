//! Reads birth records and markers, and derives the kinship of the incarnations that they link.
//!
//! A source keeps no list of its branches, and one that has merged its segments no longer pins any. So this reads the birth record
//! of every namespace.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::stream::{self, StreamExt, TryStreamExt};

use super::Erase;
use super::lineage::{Kinship, Lineage, Member};
use crate::catalog::name::{self, NameBinding};
use crate::catalog::{Catalog, read_genesis};
use crate::error::{Code, Error, Result};
use crate::format::erasure::ErasureMarker;
use crate::lsm::state::Lifecycle;
use crate::namespace::Namespace;
use crate::types::{NamespaceId, NamespaceName};

/// Namespaces looked at together.
const CONCURRENCY: usize = 32;

/// The content of a birth record.
enum Birth {
    Readable(NamespaceName, Option<NamespaceId>),
    Locked,
    Missing,
}

/// The incarnations that a search of the bucket has met.
pub(super) struct Discovery<'a> {
    catalog: &'a Catalog,
    pub(super) lineage: Lineage,
    pub(super) names: BTreeMap<NamespaceId, NamespaceName>,
    locked: BTreeSet<NamespaceId>,
    /// The incarnations whose birth records were read, apart from those that nothing links to.
    visited: BTreeSet<NamespaceId>,
}

impl<'a> Discovery<'a> {
    pub(super) fn new(catalog: &'a Catalog) -> Self {
        Self {
            catalog,
            lineage: Lineage::default(),
            names: BTreeMap::new(),
            locked: BTreeSet::new(),
            visited: BTreeSet::new(),
        }
    }

    /// Notes the live branches. The other namespaces may be millions, and are met again if anything links to them.
    pub(super) async fn visit_live_names(&mut self) -> Result<()> {
        let catalog = self.catalog;
        let birth_of = |name: NamespaceName| async move {
            let Some(id) = bound_id(catalog, &name).await? else {
                return Ok(None);
            };
            let mut birth = read_birth(catalog, id).await?;
            if matches!(birth, Birth::Missing) {
                // The record is lost, but the state knows the source too.
                let view = catalog.open_incarnation(&name, id, 0).await?.view();
                let source = view.state.parent.as_ref().map(|parent| parent.namespace);
                birth = Birth::Readable(name.clone(), source);
            }
            Ok::<_, Error>(Some((id, name, birth)))
        };
        let mut pager = catalog.names("");
        while let Some(names) = pager.next().await? {
            let births = stream::iter(names).map(birth_of);
            let births: Vec<_> = births.buffered(CONCURRENCY).try_collect().await?;
            let mut sources = Vec::new();
            for (id, name, birth) in births.into_iter().flatten() {
                if matches!(birth, Birth::Locked | Birth::Readable(_, Some(_))) {
                    self.names.insert(id, name);
                    sources.extend(self.note(id, birth));
                }
            }
            self.visit(sources).await?;
        }
        Ok(())
    }

    /// Notes all incarnations that some names have had.
    pub(super) async fn visit_names(&mut self, names: BTreeSet<NamespaceName>) -> Result<()> {
        let catalog = self.catalog;
        let incarnations_of =
            |name: NamespaceName| async move { (catalog.incarnations(&name).await, name) };
        let mut histories = stream::iter(names)
            .map(incarnations_of)
            .buffered(CONCURRENCY);
        let mut ids = Vec::new();
        while let Some((incarnations, name)) = histories.next().await {
            for id in incarnations? {
                self.names.insert(id, name.clone());
                ids.push(id);
            }
        }
        self.visit(ids).await
    }

    pub(super) async fn add_restores(
        &mut self,
        markers: &BTreeMap<NamespaceName, Vec<ErasureMarker>>,
    ) -> Result<()> {
        let mut ids = Vec::new();
        for (name, markers) in markers {
            for marker in markers {
                if let ErasureMarker::Restore { heir, origin } = *marker {
                    self.lineage.add_restore(heir, origin);
                    self.names.entry(origin).or_insert_with(|| name.clone());
                    ids.extend([heir, origin]);
                }
            }
        }
        self.visit(ids).await
    }

    /// Reads the birth records of incarnations and of their ancestors, which are never deleted.
    pub(super) async fn visit(&mut self, mut ids: Vec<NamespaceId>) -> Result<()> {
        let catalog = self.catalog;
        loop {
            ids.retain(|id| self.visited.insert(*id));
            if ids.is_empty() {
                return Ok(());
            }
            let births = stream::iter(ids.clone()).map(|id| read_birth(catalog, id));
            let births: Vec<Birth> = births.buffered(CONCURRENCY).try_collect().await?;
            let births = ids.into_iter().zip(births);
            ids = births
                .filter_map(|(id, birth)| self.note(id, birth))
                .collect();
        }
    }

    /// Notes a birth, and returns the source if it is that of a branch.
    fn note(&mut self, id: NamespaceId, birth: Birth) -> Option<NamespaceId> {
        self.visited.insert(id);
        match birth {
            Birth::Readable(name, source) => {
                self.names.insert(id, name);
                self.lineage.add_branch(id, source?);
                source
            }
            Birth::Locked => {
                self.locked.insert(id);
                None
            }
            Birth::Missing => None,
        }
    }

    pub(super) async fn members(
        &mut self,
        own_id: NamespaceId,
        request: &Erase,
        own_names: &BTreeMap<NamespaceName, BTreeSet<NamespaceId>>,
        earlier_targets: &BTreeSet<NamespaceName>,
        markers: &BTreeMap<NamespaceName, Vec<ErasureMarker>>,
    ) -> Result<BTreeMap<NamespaceId, Member>> {
        let relatives = self.lineage.relatives(own_id);
        let is_namesake = |id: &NamespaceId, name: &NamespaceName| {
            (own_names.get(name)).is_some_and(|retired| !retired.contains(id))
        };
        let namesakes = (self.names.iter()).filter(|(id, name)| is_namesake(id, name));
        let namesakes: Vec<NamespaceId> = namesakes.map(|(id, _)| *id).collect();
        let heirs = (namesakes.iter()).flat_map(|id| self.lineage.descendants(*id));
        let mut bystanders: Vec<NamespaceId> = heirs.collect();
        if request.is_by_operator {
            bystanders.extend(own_names.values().flatten());
        }
        let targets = (self.names.iter()).filter(|(_, name)| earlier_targets.contains(*name));
        let predecessors: Vec<NamespaceId> = targets
            .flat_map(|(id, _)| self.lineage.relatives(*id))
            .collect();
        let possible = self.possible_relatives(&relatives, markers).await?;
        let mut kinships = BTreeMap::new();
        for (ids, kinship) in [
            (Vec::from_iter(relatives), Kinship::Lineage),
            (namesakes, Kinship::Namesake),
            (bystanders, Kinship::Bystander),
            (possible, Kinship::Possible),
            (predecessors, Kinship::EarlierTarget),
        ] {
            for id in ids {
                kinships.entry(id).or_insert(kinship);
            }
        }
        // A branch has the key of its source, so any namespace whose key is revoked may descend from such a member.
        let locked_member = (self.locked.iter()).find(|id| kinships.contains_key(*id));
        if let Some(name) = locked_member.and_then(|id| self.names.get(id)).cloned() {
            for id in &self.locked {
                kinships.entry(*id).or_insert(Kinship::Possible);
                self.names.entry(*id).or_insert_with(|| name.clone());
            }
        }
        let member = |(id, kinship)| {
            let name = self.names.get(&id)?.clone();
            Some((id, Member { name, kinship }))
        };
        Ok(kinships.into_iter().filter_map(member).collect())
    }

    /// Opens the reaped ancestors of the namesakes, whose last files go once no namesake borrows them.
    pub(super) async fn reaped_lenders(
        &self,
        members: &BTreeMap<NamespaceId, Member>,
        dropped: &BTreeSet<NamespaceId>,
    ) -> Result<Vec<Arc<Namespace>>> {
        let namesakes = (members.iter()).filter(|(_, member)| member.kinship == Kinship::Namesake);
        let ancestors = namesakes.flat_map(|(id, _)| self.lineage.ancestors(*id));
        let mut lenders = Vec::new();
        for id in ancestors.collect::<BTreeSet<_>>() {
            let is_readable_stranger = !members.contains_key(&id) && !self.locked.contains(&id);
            if let Some(name) = self.names.get(&id)
                && is_readable_stranger
                && dropped.contains(&id)
            {
                lenders.push(self.catalog.open_incarnation(name, id, 0).await?);
            }
        }
        lenders.retain(|lender| lender.view().state.life == Lifecycle::Reaped);
        lenders.sort_by_key(|lender| std::cmp::Reverse(self.lineage.depth(lender.id())));
        Ok(lenders)
    }

    /// Finds the lineages that a restore may have linked to `relatives`: one that was interrupted, or one that an earlier release made.
    async fn possible_relatives(
        &mut self,
        relatives: &BTreeSet<NamespaceId>,
        markers: &BTreeMap<NamespaceName, Vec<ErasureMarker>>,
    ) -> Result<Vec<NamespaceId>> {
        let names = relatives.iter().filter_map(|id| self.names.get(id));
        let mut links = Vec::new();
        for name in names.cloned().collect::<BTreeSet<_>>() {
            for marker in markers.get(&name).into_iter().flatten() {
                if let ErasureMarker::RestoreAttempt { heir, origin } = *marker {
                    self.names.entry(origin).or_insert_with(|| name.clone());
                    links.push((heir, origin));
                }
            }
            let mut history = self.catalog.incarnations(&name).await?;
            if history.iter().all(|id| relatives.contains(id)) {
                continue;
            }
            let retired = self.catalog.retired_incarnations(&name).await?;
            history.retain(|id| !retired.contains(id));
            (self.names).extend(history.iter().map(|id| (*id, name.clone())));
            self.visit(history.clone()).await?;
            for (position, heir) in history.iter().enumerate() {
                let crosses =
                    |origin: &&NamespaceId| relatives.contains(*origin) != relatives.contains(heir);
                let mut origins = history[..position].iter().filter(crosses).peekable();
                if origins.peek().is_some() && self.may_be_restored(*heir, &name).await? {
                    links.extend(origins.map(|origin| (*heir, *origin)));
                }
            }
        }
        links.retain(|(heir, origin)| relatives.contains(heir) != relatives.contains(origin));
        let linked = links.into_iter().flat_map(|(heir, origin)| [heir, origin]);
        let linked: BTreeSet<NamespaceId> = linked.filter(|id| !relatives.contains(id)).collect();
        let lineages = linked.into_iter().map(|id| self.lineage.relatives(id));
        Ok(lineages.flatten().collect())
    }

    /// Whether an incarnation has received documents from a checkpoint of which nothing tells the origin.
    async fn may_be_restored(&self, id: NamespaceId, name: &NamespaceName) -> Result<bool> {
        if self.lineage.is_branch(id) || self.lineage.is_restored(id) {
            return Ok(false);
        }
        match self.catalog.open_incarnation(name, id, 0).await {
            Err(error) if error.code() == Code::EncryptionKeyUnavailable => Ok(true),
            namespace => {
                let state = Arc::clone(&namespace?.view().state);
                // Reaping resets a state too.
                Ok(state.reset_at.is_some() && state.life != Lifecycle::Reaped)
            }
        }
    }
}

async fn read_birth(catalog: &Catalog, id: NamespaceId) -> Result<Birth> {
    match read_genesis(&catalog.shared, id).await {
        Ok(Some(genesis)) => Ok(Birth::Readable(
            NamespaceName::parse(genesis.name())?,
            genesis.parent(),
        )),
        Ok(None) => Ok(Birth::Missing),
        Err(error) if error.code() == Code::EncryptionKeyUnavailable => Ok(Birth::Locked),
        Err(error) => Err(error),
    }
}

pub(super) async fn bound_id(
    catalog: &Catalog,
    name: &NamespaceName,
) -> Result<Option<NamespaceId>> {
    Ok(match name::resolve(&*catalog.shared.bucket, name).await? {
        NameBinding::Live { id, .. } => Some(id),
        NameBinding::Nothing { .. } => None,
    })
}
