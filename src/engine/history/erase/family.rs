//! Finds the namespaces that may have documents of another: through its lineage, or through an earlier use of its name.
//!
//! A source keeps no list of its branches, and one that has merged its segments no longer pins any. So this reads the birth record
//! of every namespace.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::stream::{self, StreamExt, TryStreamExt};

use super::Erase;
use super::lineage::Lineage;
use super::locations::Locations;
use crate::catalog::name::{self, NameBinding};
use crate::catalog::{Catalog, read_genesis};
use crate::error::{Code, Error, Result};
use crate::format::erasure::{ErasureMarker, Suspicion};
use crate::format::path::ERASURES;
use crate::lsm::state::Lifecycle;
use crate::namespace::Namespace;
use crate::types::{NamespaceId, NamespaceName};

/// Names per listing.
const NAMES_PER_PAGE: usize = 1_000;
/// Namespaces looked at together.
const CONCURRENCY: usize = 32;

/// The relation of an incarnation to the namespace of a request, which decides what the options may do to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kinship {
    /// Branches and restores link the two. All options apply.
    Lineage,
    /// The incarnation had the name of the request before. Only `drops_deleted_namespaces` reaches it.
    Namesake,
    /// The incarnation descends from a namesake, or had the name for another tenant or in another bucket. It is never changed.
    Bystander,
    /// The incarnation may belong to the lineage, and is never changed.
    Possible,
}

/// An incarnation of the family, which may be gone but for its backups.
pub(super) struct Member {
    pub(super) name: NamespaceName,
    pub(super) kinship: Kinship,
}

/// The files of a member that is not gone.
pub(super) enum Presence {
    /// A live, deleted or half-removed namespace.
    Open(Arc<Namespace>),
    /// A namespace whose key is revoked.
    Locked { is_live: bool },
    /// A branch or a copy that is being made, or was abandoned.
    Unnamed,
}

/// The namespaces that may have the documents of a request.
pub(super) struct Family {
    own_id: NamespaceId,
    /// The incarnations of tenants that an operator has deleted.
    pub(super) retired: BTreeSet<NamespaceId>,
    /// The strangers that are reaped but for the files that a namesake has borrowed, branches before their sources.
    pub(super) reaped_lenders: Vec<Arc<Namespace>>,
    pub(super) lineage: Lineage,
    pub(super) members: BTreeMap<NamespaceId, Member>,
    /// The members that have files, branches before their sources.
    pub(super) present: Vec<(NamespaceId, Presence)>,
    /// The name of the request and its alias, each with the incarnations of its earlier tenants.
    own_names: BTreeMap<NamespaceName, BTreeSet<NamespaceId>>,
    markers: BTreeMap<NamespaceName, Vec<ErasureMarker>>,
    pub(super) locations: Locations,
}

/// The content of a birth record.
enum Birth {
    Readable(NamespaceName, Option<NamespaceId>),
    Locked,
    Missing,
}

/// The incarnations that a search of the bucket has met.
struct Census<'a> {
    catalog: &'a Catalog,
    lineage: Lineage,
    names: BTreeMap<NamespaceId, NamespaceName>,
    locked: BTreeSet<NamespaceId>,
    /// The incarnations whose birth records were read, apart from those that nothing links to.
    visited: BTreeSet<NamespaceId>,
}

impl Family {
    /// Finds the family of a namespace, itself included. With `stops_forks`, it removes the relatives that have no name yet, which pin
    /// files although no request can reach them. Errors: `Unavailable`, `Corrupted`.
    pub(super) async fn find(
        catalog: &Catalog,
        namespace: &Arc<Namespace>,
        request: &Erase,
        stops_forks: bool,
    ) -> Result<Self> {
        let locations = Locations::open(&catalog.shared, &namespace.name, request).await?;
        let mut census = Census::new(catalog);
        census.names.insert(namespace.id(), namespace.name.clone());
        // Before and after the live names, since a namespace may be deleted or undeleted meanwhile.
        let mut dropped = catalog.dropped_ids().await?;
        census.visit_live_names().await?;
        dropped.extend(catalog.dropped_ids().await?);
        let markers = list_markers(catalog).await?;
        let mut own_names = BTreeMap::new();
        for name in request.alias.iter().chain([&namespace.name]) {
            own_names.insert(name.clone(), catalog.retired_incarnations(name).await?);
        }
        let names = (locations.names.iter().chain(markers.keys())).chain(own_names.keys());
        census.visit_names(names.cloned().collect()).await?;
        census.visit(dropped.iter().copied().collect()).await?;
        census.add_restores(&markers).await?;
        let members = census
            .members(namespace.id(), request, &own_names, &markers)
            .await?;
        let mut present = vec![(namespace.id(), Presence::Open(Arc::clone(namespace)))];
        let others = (members.iter()).filter(|(id, _)| **id != namespace.id());
        let mut live_ids = BTreeSet::new();
        let mut retired = BTreeSet::new();
        for name in BTreeSet::from_iter(members.values().map(|member| &member.name)) {
            live_ids.extend(bound_id(catalog, name).await?);
            retired.extend(catalog.retired_incarnations(name).await?);
        }
        // A deletion writes its marker before it frees the name.
        dropped.extend(catalog.dropped_ids().await?);
        for (&id, member) in others {
            let is_live = live_ids.contains(&id);
            if is_live || dropped.contains(&id) {
                let presence = match open_member(catalog, id, member, stops_forks).await {
                    Err(error) if error.code() == Code::EncryptionKeyUnavailable => {
                        Some(Presence::Locked { is_live })
                    }
                    presence => presence?,
                };
                present.extend(presence.map(|presence| (id, presence)));
            }
        }
        present.sort_by_key(|(id, _)| std::cmp::Reverse(census.lineage.depth(*id)));
        Ok(Self {
            own_id: namespace.id(),
            retired,
            reaped_lenders: census.reaped_lenders(&members, &dropped).await?,
            lineage: census.lineage,
            members,
            present,
            own_names,
            markers,
            locations,
        })
    }

    /// The members that can be opened, branches before their sources.
    pub(super) fn namespaces(&self) -> impl Iterator<Item = &Arc<Namespace>> {
        self.present
            .iter()
            .filter_map(|(_, presence)| match presence {
                Presence::Open(namespace) => Some(namespace),
                Presence::Locked { .. } | Presence::Unnamed => None,
            })
    }

    /// The relation of an incarnation of `name`; `None` for a stranger. A backup may come from another bucket, and so from no member.
    pub(super) fn kinship(&self, id: NamespaceId, name: &NamespaceName) -> Option<Kinship> {
        if let Some(member) = self.members.get(&id) {
            return Some(member.kinship);
        }
        self.own_names
            .get(name)?
            .is_empty()
            .then_some(Kinship::Bystander)
    }

    /// The names under which members may have backups: the namespace's own, then those of members with files, then the others.
    pub(super) fn names(&self) -> Vec<&NamespaceName> {
        let present = self.present.iter().map(|(id, _)| id);
        let present =
            ([&self.own_id].into_iter().chain(present)).filter_map(|id| self.members.get(id));
        let names = (present.chain(self.members.values())).map(|member| &member.name);
        let mut seen_names = BTreeSet::new();
        (names.chain(self.own_names.keys()))
            .filter(|name| seen_names.insert(*name))
            .collect()
    }

    pub(super) fn is_live(&self, id: NamespaceId) -> bool {
        let mut namespaces = self.namespaces();
        namespaces.any(|member| member.id() == id && member.view().state.life == Lifecycle::Live)
    }

    /// The suspicions on the documents of the deleted ancestors of an incarnation, which it may have inherited.
    pub(super) fn inherited_suspicions(&self, id: NamespaceId) -> Vec<(&NamespaceName, Suspicion)> {
        let mut suspicions = Vec::new();
        for ancestor in self.lineage.ancestors(id) {
            if !self.is_live(ancestor) {
                suspicions.extend(self.suspicions_on_documents(ancestor));
            }
        }
        suspicions
    }

    /// The suspicions on the documents of a member, each with the name that its marker is stored under.
    pub(super) fn suspicions_on_documents(
        &self,
        id: NamespaceId,
    ) -> Vec<(&NamespaceName, Suspicion)> {
        let Some(Member { name, .. }) = self.members.get(&id) else {
            return Vec::new();
        };
        let suspicion = |marker: &ErasureMarker| match *marker {
            ErasureMarker::Suspicion(found) if found.origin == id && found.is_of_namespace() => {
                Some((name, found))
            }
            _ => None,
        };
        self.markers_of(name).iter().filter_map(suspicion).collect()
    }

    pub(super) fn markers_of(&self, name: &NamespaceName) -> &[ErasureMarker] {
        self.markers.get(name).map_or(&[], Vec::as_slice)
    }
}

impl<'a> Census<'a> {
    fn new(catalog: &'a Catalog) -> Self {
        Self {
            catalog,
            lineage: Lineage::default(),
            names: BTreeMap::new(),
            locked: BTreeSet::new(),
            visited: BTreeSet::new(),
        }
    }

    /// Notes the live branches. The other namespaces may be millions, and are met again if anything links to them.
    async fn visit_live_names(&mut self) -> Result<()> {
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
        let mut start_after = None;
        loop {
            let page = catalog
                .list("", start_after.as_ref(), NAMES_PER_PAGE)
                .await?;
            let births = stream::iter(page.names).map(birth_of);
            let births: Vec<_> = births.buffered(CONCURRENCY).try_collect().await?;
            let mut sources = Vec::new();
            for (id, name, birth) in births.into_iter().flatten() {
                if matches!(birth, Birth::Locked | Birth::Readable(_, Some(_))) {
                    self.names.insert(id, name);
                    sources.extend(self.note(id, birth));
                }
            }
            self.visit(sources).await?;
            start_after = page.next_after;
            if start_after.is_none() {
                return Ok(());
            }
        }
    }

    /// Notes all incarnations that some names have had.
    async fn visit_names(&mut self, names: BTreeSet<NamespaceName>) -> Result<()> {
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

    async fn add_restores(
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
    async fn visit(&mut self, mut ids: Vec<NamespaceId>) -> Result<()> {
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

    async fn members(
        &mut self,
        own_id: NamespaceId,
        request: &Erase,
        own_names: &BTreeMap<NamespaceName, BTreeSet<NamespaceId>>,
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
        let possible = self.possible_relatives(&relatives, markers).await?;
        let mut kinships = BTreeMap::new();
        for (ids, kinship) in [
            (Vec::from_iter(relatives), Kinship::Lineage),
            (namesakes, Kinship::Namesake),
            (bystanders, Kinship::Bystander),
            (possible, Kinship::Possible),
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
    async fn reaped_lenders(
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

async fn list_markers(catalog: &Catalog) -> Result<BTreeMap<NamespaceName, Vec<ErasureMarker>>> {
    let mut markers: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for object in catalog.shared.bucket.list(ERASURES, None, None).await? {
        if let Some((name, marker)) = ErasureMarker::parse(&object.key) {
            markers.entry(name).or_default().push(marker);
        }
    }
    Ok(markers)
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

async fn bound_id(catalog: &Catalog, name: &NamespaceName) -> Result<Option<NamespaceId>> {
    Ok(match name::resolve(&*catalog.shared.bucket, name).await? {
        NameBinding::Live { id, .. } => Some(id),
        NameBinding::Nothing { .. } => None,
    })
}

/// Opens a member that is live or awaits the reaper; `None` for a fork that this request stops, or would.
async fn open_member(
    catalog: &Catalog,
    id: NamespaceId,
    member: &Member,
    stops_forks: bool,
) -> Result<Option<Presence>> {
    let mut namespace = open(catalog, id, &member.name).await?;
    if namespace.is_none() {
        if !matches!(member.kinship, Kinship::Lineage | Kinship::Namesake) {
            return Ok(Some(Presence::Unnamed));
        }
        if stops_forks {
            catalog.erase_unnamed(&member.name, id).await?;
            namespace = open(catalog, id, &member.name).await?;
        }
    }
    Ok(namespace.map(Presence::Open))
}

/// Opens an incarnation, live or dropped; `None` for a fork that has not got as far as its name.
async fn open(
    catalog: &Catalog,
    id: NamespaceId,
    name: &NamespaceName,
) -> Result<Option<Arc<Namespace>>> {
    // The name may now belong to a stranger that cannot be opened.
    if bound_id(catalog, name).await? == Some(id) {
        match catalog.open_live(name).await {
            Ok(namespace) if namespace.id() == id => return Ok(Some(namespace)),
            Err(error) if error.code() != Code::NamespaceNotFound => return Err(error),
            _ => {}
        }
    }
    if catalog.is_unborn(name, id).await? {
        return Ok(None);
    }
    let namespace = catalog.open_incarnation(name, id, 0).await?;
    Ok((namespace.view().state.life != Lifecycle::Live).then_some(namespace))
}
